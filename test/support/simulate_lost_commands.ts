/**
 * Simulates lost MongoDB commands by destroying the socket just before the driver writes a chosen command. Neither the
 * engine nor the driver is mocked.
 *
 * Create `LostCommands` before you connect, because it does not see sockets that are already open. It intercepts all
 * connections of the process, so match on strings that only the intended command contains.
 */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Socket } from 'node:net';
import { isUint8Array } from 'node:util/types';

/**
 * What happens to an intercepted command:
 * - `silent`: the socket is destroyed without an error, and the driver's promise never settles.
 * - `reset`: the socket breaks during the write, and the driver throws `write ECONNRESET`.
 * - `hold`: the command is delayed until `release()` is called.
 */
export type LossMode = 'silent' | 'reset' | 'hold';

export interface LostCommand {
  /** Resolves when the command has been intercepted. */
  readonly intercepted: Promise<void>;
  /** For the mode `'hold'`: sends the delayed command to the server, which runs it normally. */
  release(): void;
}

interface Rule {
  readonly text: readonly string[];
  readonly mode: LossMode;
  onMatch(send: () => void): void;
}

type Write = (...args: unknown[]) => boolean;

export class LostCommands {
  private readonly rules: Rule[] = [];
  private hold: ((send: () => void) => void) | undefined;
  // Patches `write` only after the socket has connected, because `connect()` would undo an earlier patch.
  private readonly onSocket = (message: unknown): void => {
    const { socket } = message as { socket: Socket };
    socket.once('connect', () => this.patchWrite(socket));
  };

  constructor() {
    subscribe('net.client.socket', this.onSocket);
  }

  /** Intercepts the next command with this name that contains all `substrings` (collection names, fields or values). */
  loseNext(command: string, mode: LossMode = 'silent', ...substrings: string[]): LostCommand {
    let send = (): void => undefined;
    let onMatch!: Rule['onMatch'];
    const intercepted = new Promise<void>((resolve) => {
      onMatch = (held) => {
        send = held;
        resolve();
      };
    });
    this.rules.push({ text: [command, ...substrings], mode, onMatch });
    return { intercepted, release: () => send() };
  }

  /**
   * Simulates a slow network by delaying every later command of every client. The callback receives a `send` function
   * for each command. The command reaches the server only when that function is called.
   */
  holdEach(hold: (send: () => void) => void): void {
    this.hold = hold;
  }

  /** Cancels the pending interceptions, and stops watching new sockets. */
  stop(): void {
    this.rules.splice(0);
    this.hold = undefined;
    unsubscribe('net.client.socket', this.onSocket);
  }

  private patchWrite(socket: Socket): void {
    const write = socket.write.bind(socket) as Write;
    socket.write = ((...args: unknown[]): boolean => {
      if (this.hold && isCommand(args[0])) {
        this.hold(() => void write(...args));
        return true;
      }
      const rule = this.takeMatchingRule(args[0]);
      if (rule?.mode === 'hold') {
        rule.onMatch(() => void write(...args));
        return true;
      }
      if (rule) {
        socket.destroy(rule.mode === 'reset' ? createResetError() : undefined);
        rule.onMatch(() => undefined);
      }
      return write(...args);
    }) as Socket['write'];
  }

  private takeMatchingRule(message: unknown): Rule | undefined {
    if (this.rules.length === 0 || !isUint8Array(message)) return undefined;
    const bytes = Buffer.from(message.buffer, message.byteOffset, message.byteLength);
    const index = this.rules.findIndex(({ text: [name, ...rest] }) => {
      return nameOf(bytes) === name && rest.every((text) => bytes.includes(text));
    });
    return index < 0 ? undefined : this.rules.splice(index, 1)[0];
  }
}

const OP_MSG = 2013;
/** Commands that the driver sends by itself. */
const DRIVER_COMMANDS = ['hello', 'ping', 'endSessions'];

function isCommand(message: unknown): boolean {
  if (!isUint8Array(message)) return false;
  const bytes = Buffer.from(message.buffer, message.byteOffset, message.byteLength);
  return bytes.length > NAME_OFFSET && bytes.readInt32LE(12) === OP_MSG && !DRIVER_COMMANDS.includes(nameOf(bytes));
}

/**
 * Byte offset of the command name in an OP_MSG message. Before the name come the header (16 bytes), the flags (4), the
 * section kind (1), the document length (4) and the type of the first field (1).
 */
const NAME_OFFSET = 26;

function nameOf(message: Buffer): string {
  return message.subarray(NAME_OFFSET, message.indexOf(0, NAME_OFFSET)).toString('latin1');
}

function createResetError(): Error {
  return Object.assign(new Error('write ECONNRESET'), { code: 'ECONNRESET', syscall: 'write', errno: -104 });
}
