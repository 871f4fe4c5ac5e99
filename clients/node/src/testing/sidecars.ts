import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import ownDirectory from './directory.cjs';

/** A cluster of real sidecars on this machine. It needs the binary `starling`, in node_modules/.bin or in the PATH. */
export class Sidecars {
  /** The path of the socket of each node, by name: node-1, node-2 and so on. */
  readonly sockets: Readonly<Record<string, string>>;
  readonly #ended: Promise<unknown>;
  #last: Promise<unknown> = Promise.resolve(); // the latest command

  private constructor(
    private readonly process: ChildProcess,
    output: string,
  ) {
    this.#ended = new Promise(resolve => process.once('exit', resolve));
    process.stdin?.on('error', () => {}); // read() reports that the process has ended
    this.sockets = Object.fromEntries([...output.matchAll(/(\S+) +STARLING_SOCKET=(\S+)/g)].map(m => [m[1], m[2]]));
  }

  /** All nodes are in `stateGroups`: with `['shop']`, they have buckets such as `carts@shop`. 'shop=2,3' selects nodes. */
  static async start({ nodes = 3, program = findBinary(), stateGroups = [] as string[] } = {}): Promise<Sidecars> {
    const groups = stateGroups.map(name => `--state-group=${name}`);
    const child = spawn(program, ['dev', '--nodes', String(nodes), ...groups], { stdio: ['pipe', 'pipe', 'inherit'] });
    try {
      await once(child, 'spawn');
    } catch (error) {
      const remedy = 'install it, or use Mesh for tests without it';
      throw new Error(`cannot start the program ${program}; ${remedy}: ${(error as Error).message}`);
    }
    return new Sidecars(child, await read(child));
  }

  async close(): Promise<void> {
    if (this.process.stdin?.writable) this.process.stdin.end('quit\n');
    await this.#ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Blocks the connection between two nodes. If other nodes are connected to both, messages take that way. */
  cut(a: string, b: string): Promise<void> {
    return this.#order(`cut ${a} ${b}`);
  }

  /** Removes all blocks. */
  heal(): Promise<void> {
    return this.#order('heal');
  }

  /** Kills the sidecar of a node. */
  kill(node: string): Promise<void> {
    return this.#order(`kill ${node}`);
  }

  /** Starts the sidecar of a node again. */
  start(node: string): Promise<void> {
    return this.#order(`start ${node}`);
  }

  async #order(command: string): Promise<void> {
    const send = () => {
      this.process.stdin?.write(`${command}\n`);
      return read(this.process);
    };
    this.#last = this.#last.then(send, send);
    await this.#last;
  }
}

/** Returns the binary that an npm package has installed for this library or for the current directory, or else its name. */
function findBinary(): string {
  for (let directory of [ownDirectory, process.cwd()]) {
    for (let child = ''; directory !== child; [child, directory] = [directory, dirname(directory)]) {
      const binary = join(directory, 'node_modules', '.bin', 'starling');
      if (existsSync(binary)) return binary;
    }
  }
  return 'starling';
}

/** Reads until `starling dev` waits for a command. */
function read({ stdout }: ChildProcess): Promise<string> {
  return new Promise((resolve, reject) => {
    let output = '';
    const ended = () => reject(new Error(`\`starling dev\` ended: ${output}`));
    if (stdout?.readableEnded) return ended();
    const received = (data: Buffer) => {
      output += data;
      if (!`\n${output}`.endsWith('\n> ')) return;
      stdout?.off('data', received).off('end', ended);
      resolve(output);
    };
    stdout?.on('data', received).on('end', ended);
  });
}
