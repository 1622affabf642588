// An Express site that logs failed logins and bad requests. With `REDIS_URL`, it keeps its sessions in Redis.
const express = require('express');
const Redis = require('ioredis');

const redis = process.env.REDIS_URL && new Redis(process.env.REDIS_URL, { commandTimeout: 3000 });
if (redis) redis.on('error', (error) => console.error('Redis error:', error.message));

const app = express();
app.get('/', (request, response) => response.send('ok'));
app.post('/login', async (request, response) => {
  const { user, code } = request.query;
  await redis.incr(`attempts:${user}`);
  if (code === 'right') return response.send('ok');
  console.error(new Error(`Authentication failed for user ${user}: invalid password`));
  response.sendStatus(401);
});
// If the name is not valid UTF-8, Express responds with 400 and logs a stack trace.
app.get('/files/:name', (request, response) => response.send('ok'));

const server = app.listen(8080, () => console.log('Listening on port 8080'));
process.on('SIGTERM', () => server.close(() => process.exit(0)));
