import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';

/** A cluster of real sidecars on this machine. It needs the program `starling`. */
export class Sidecars {
  /** The path of the socket of each node, by name: node-1, node-2 and so on. */
  readonly sockets: Readonly<Record<string, string>>;

  private constructor(
    private readonly process: ChildProcess,
    output: string,
  ) {
    this.sockets = Object.fromEntries([...output.matchAll(/(\S+) +STARLING_SOCKET=(\S+)/g)].map(m => [m[1], m[2]]));
  }

  /** All nodes are in `stateGroups`: with `['shop']`, they have buckets such as `carts@shop`. */
  static async start({ nodes = 3, program = 'starling', stateGroups = [] as string[] } = {}): Promise<Sidecars> {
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
    const ended = once(this.process, 'exit');
    this.process.stdin?.end('quit\n');
    await ended;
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
    this.process.stdin?.write(`${command}\n`);
    await read(this.process);
  }
}

/** Reads until `starling dev` waits for a command. */
function read({ stdout }: ChildProcess): Promise<string> {
  return new Promise((resolve, reject) => {
    let output = '';
    const ended = () => reject(new Error(`\`starling dev\` ended: ${output}`));
    const received = (data: Buffer) => {
      output += data;
      if (!`\n${output}`.endsWith('\n> ')) return;
      stdout?.off('data', received).off('end', ended);
      resolve(output);
    };
    stdout?.on('data', received).on('end', ended);
  });
}
