// Starts a server with the official client of the Model Context Protocol, and makes calls.
// usage: node client.cjs CALLS PROGRAM ARGUMENT…, where CALLS is JSON: [[tool, arguments], …]
const { Client } = require("@modelcontextprotocol/client");
const { StdioClientTransport } = require("@modelcontextprotocol/client/stdio");

async function call(client, name, values) {
  try {
    const result = await client.callTool({ name, arguments: values });
    return { isError: result.isError === true, text: result.content.map((part) => part.text).join("") };
  } catch (error) {
    return { isError: true, text: `protocol error ${error.code}: ${error.message}` };
  }
}

async function main(calls, command, ...args) {
  const client = new Client({ name: "test", version: "1" });
  await client.connect(new StdioClientTransport({ command, args }));
  const { tools } = await client.listTools();
  const answers = await Promise.all(JSON.parse(calls).map(([name, values]) => call(client, name, values)));
  await client.close();
  console.log(JSON.stringify({ tools, answers }));
}

main(...process.argv.slice(2));
