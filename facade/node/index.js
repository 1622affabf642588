// A cluster in memory for tests: `steer test-cluster` as a child process.
//
// This is CommonJS, which Jest loads without a transform, and which ES modules can import. It uses no timer, so that it
// also works under fake timers.
'use strict';

const { spawn } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { text } = require('node:stream/consumers');

/** Returns the path of `steer`: `$STEER`, or the program in the package for this machine. */
function steerPath() {
  if (process.env.STEER) return process.env.STEER;
  const name = `steersman-${process.platform}-${process.arch}`;
  try {
    return path.join(path.dirname(require.resolve(`${name}/package.json`)), 'bin', 'steer');
  } catch (cause) {
    const remedy = process.platform === 'linux' ? `install the archive ${name}-VERSION.tgz too` : 'build it';
    throw new Error(`there is no steer for this machine: ${remedy}, or set STEER to its path`, { cause });
  }
}

/** Returns how a child has ended. A child that cannot start has ended too. */
function ending(child) {
  return new Promise((resolve) => {
    child.on('error', (error) => resolve({ isSuccess: false, reason: error.message }));
    child.on('exit', (code, signal) => resolve({ isSuccess: code === 0, reason: signal ?? `exit code ${code}` }));
  });
}

/** Returns the flags of `steer test-cluster` for the options of `startCluster`. */
function flags({ nodes, apiOnly, kubernetesVersion, ...unknown }) {
  const [name] = Object.keys(unknown);
  if (name !== undefined) throw new TypeError(`there is no option ${name}: use nodes, apiOnly or kubernetesVersion`);
  const list = [];
  if (nodes !== undefined) list.push(`--nodes=${nodes}`);
  if (apiOnly) list.push('--api-only');
  if (kubernetesVersion !== undefined) list.push(`--kubernetes-version=${kubernetesVersion}`);
  return list;
}

/** Runs `steer` against the cluster of a kubeconfig, and returns its standard output. */
async function runSteer(kubeconfig, args, { input = '', check = true } = {}) {
  if (!Array.isArray(args)) throw new TypeError("the arguments of steer are an array, such as ['get', 'pods']");
  const child = spawn(steerPath(), args, { env: { ...process.env, KUBECONFIG: kubeconfig } });
  // A command may end before it has read its input. Its exit code then tells the outcome.
  child.stdin.on('error', () => {}).end(input);
  const [end, output, errors] = await Promise.all([ending(child), text(child.stdout), text(child.stderr)]);
  if (check && !end.isSuccess) {
    throw new Error(`\`steer ${args.join(' ')}\` failed (${end.reason}):\n${output}${errors}`);
  }
  return output;
}

/** Starts a test cluster, and returns it when it is ready. It ends at `stop`, or with this process. */
async function startCluster(options = {}) {
  const program = steerPath();
  const args = ['test-cluster', ...flags(options)];
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'steersman-'));
  const kubeconfig = path.join(directory, 'kubeconfig');

  // The log is a file, since an open pipe would keep this process alive.
  const logFile = path.join(directory, 'steer.log');
  const log = fs.openSync(logFile, 'w');
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', log] });
  const ended = ending(child);
  fs.closeSync(log);

  async function stop() {
    child.ref();
    // The cluster has nothing to save.
    child.kill('SIGKILL');
    await ended;
    fs.rmSync(directory, { recursive: true, force: true });
  }

  // The output ends when the cluster is ready, or when steer gives up.
  const content = await text(child.stdout);
  if (content === '') {
    const { reason } = await ended;
    const message = `the test cluster did not start (${reason}):\n${fs.readFileSync(logFile, 'utf8')}`;
    await stop();
    throw new Error(message);
  }
  fs.writeFileSync(kubeconfig, content);
  // A cluster that is never stopped must not keep the test runner alive.
  child.unref();
  return { kubeconfig, stop, steer: (words, settings) => runSteer(kubeconfig, words, settings) };
}

module.exports = { startCluster, steerPath };
