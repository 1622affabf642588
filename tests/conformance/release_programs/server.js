// A Node.js server whose variables decide how it behaves. `node` in release_projects.py describes them.
const crypto = require("crypto");
const http = require("http");

const env = process.env;
const routes = JSON.parse(env.ROUTES);
const milliseconds = (name) => 1000 * Number(env[name] ?? 0);
const counts = {};
let warmAt = 0;

function respond(response, status, headers = {}) {
  if (status >= 500) console.error(`${response.req.method} ${response.req.url} failed with ${status}`);
  response.writeHead(status, { "X-Version": env.VERSION, ...headers }).end(`${http.STATUS_CODES[status]}\n`);
}

function handle(request, response) {
  if (Date.now() < warmAt) return respond(response, 503);
  const path = request.url.split("?")[0];
  const [action, argument] = String(routes[path] ?? routes["*"] ?? 404).split(" ");
  counts[path] = (counts[path] ?? 0) + 1;
  switch (action) {
    case "hang":
      return;
    case "reset":
      return request.socket.resetAndDestroy();
    case "garbage":
      return request.socket.end("-ERR unknown command\r\n");
    case "redirect":
      return respond(response, 302, { Location: argument });
    case "delay":
      return setTimeout(respond, 1000 * argument, response, 200);
    case "fail-every":
      return respond(response, counts[path] % argument === 0 ? 500 : 200);
    case "fail-first":
      return respond(response, counts[path] <= argument ? 500 : 200);
    case "stream":
      return response.writeHead(200, { "X-Version": env.VERSION, "Content-Type": "text/event-stream" }).write(":\n\n");
    case "cookie":
      if (request.headers.cookie) return respond(response, 200);
      return respond(response, 302, { Location: path, "Set-Cookie": "session=1" });
    default:
      return respond(response, Number(action));
  }
}

function acceptWebSocket(request, socket) {
  const key = `${request.headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`;
  const accept = crypto.createHash("sha1").update(key).digest("base64");
  socket.write("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n");
  socket.write(`Sec-WebSocket-Accept: ${accept}\r\nX-Version: ${env.VERSION}\r\n\r\n`);
  socket.on("error", () => socket.destroy()).on("end", () => socket.end()).resume();
}

function listen() {
  warmAt = Date.now() + milliseconds("WARM_UP");
  server.listen(Number(env.PORT), env.BIND ?? "0.0.0.0", () => console.log(`listening on port ${env.PORT}`));
}

function crash() {
  throw new Error("the connection pool is exhausted");
}

const server = http.createServer(handle);
if (env.WEBSOCKET) server.on("upgrade", acceptWebSocket);
if (env.METRICS_PORT) http.createServer((_, response) => response.end()).listen(Number(env.METRICS_PORT));
if (env.CRASH_AFTER) setTimeout(crash, milliseconds("CRASH_AFTER"));
setTimeout(listen, milliseconds("START_DELAY"));
process.on("SIGTERM", () => server.close(() => process.exit(0)));
