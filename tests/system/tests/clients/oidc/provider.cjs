// `serve PORT CERTIFICATE KEY`: an OpenID provider with a new signing key. It prints an ID token for each client.
// `verify URL TOKEN`: checks a token by the discovery document at a URL, as Vault does, and prints its claims.
const {generateKeyPairSync, randomUUID} = require('node:crypto');
const {readFileSync} = require('node:fs');
const {createServer} = require('node:https');
const {createLocalJWKSet, jwtVerify} = require('jose');

async function serve(port, certificate, key) {
  const {default: Provider} = await import(require.resolve('oidc-provider'));
  const {privateKey} = generateKeyPairSync('rsa', {modulusLength: 2048});
  const names = ['cluster', 'other'];
  const provider = new Provider(`https://127.0.0.1:${port}`, {
    clients: names.map(client_id => ({client_id, client_secret: 's', redirect_uris: ['https://127.0.0.1/']})),
    claims: {openid: ['sub', 'email', 'groups']},
    jwks: {keys: [{...privateKey.export({format: 'jwk'}), kid: randomUUID()}]},
    ttl: {IdToken: 3600},
  });
  const tokens = [];
  for (const name of names) {
    const token = new provider.IdToken({sub: '7', email: 'ann@example.com', groups: ['dev']}, {client: await provider.Client.find(name)});
    token.scope = 'openid';
    tokens.push(await token.issue({use: 'idtoken'}));
  }
  const tls = {cert: readFileSync(certificate), key: readFileSync(key)};
  createServer(tls, provider.callback()).listen(port, '127.0.0.1', () => console.log(`tokens: ${tokens.join(' ')} .`));
}

async function verify(url, token) {
  const get = async from => (await fetch(from, {headers: {authorization: `Bearer ${token}`}})).json();
  const {issuer, jwks_uri} = await get(`${url}/.well-known/openid-configuration`);
  const options = {issuer, algorithms: ['RS256', 'ES256']};
  const {payload, protectedHeader} = await jwtVerify(token, createLocalJWKSet(await get(jwks_uri)), options);
  console.log(protectedHeader.alg, payload.iss, payload.sub);
}

({serve, verify})[process.argv[2]](...process.argv.slice(3));
