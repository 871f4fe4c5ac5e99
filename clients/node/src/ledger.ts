/**
 * The credit for the messages of subscriptions that hang.
 *
 * The sidecar counts the unprocessed messages of a session together. A subscription that hangs would keep that count
 * high, and so slow down the publishers of all other topics, and at last stop their messages. So its messages get their
 * credit in advance, and only the queues of the application limit them.
 */

/** The milliseconds between two looks at the topics with waiting messages. */
const HANG_EVERY = 250;

/** After this many looks without a processed message, a topic hangs. They take a second, as in the sidecar. */
const HANG_LOOKS = 5;

/** The payloads of one topic that wait for its subscription. */
export class Account {
  waiting = 0; // bytes
  idle = 0; // looks since a message was processed
  #advanced = 0; // how many of the bytes have their credit

  /** Returns the credit that the topic gets in advance now. */
  advance(): number {
    const credit = this.idle < HANG_LOOKS ? 0 : this.waiting - this.#advanced;
    this.#advanced += credit;
    return credit;
  }

  /** Returns the credit for a message. The advance is repaid last, so that the sidecar sees the progress at once. */
  processed(bytes: number): number {
    const credit = Math.min(bytes, this.waiting - this.#advanced);
    this.waiting -= bytes;
    this.#advanced -= bytes - credit;
    this.idle = 0;
    return credit;
  }
}

/** The accounts of a session. */
export class Ledger {
  readonly #accounts = new Map<string, Account>();
  #timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly subscriptions: () => number,
    private readonly returnCredit: (bytes: number) => void,
  ) {}

  /** Counts a message that waits. */
  queued(topic: string, bytes: number): Account {
    let account = this.#accounts.get(topic);
    if (!account) {
      account = new Account();
      this.#accounts.set(topic, account);
    }
    account.waiting += bytes;
    this.returnCredit(account.advance());
    this.#timer ??= setInterval(() => this.#look(), HANG_EVERY).unref();
    return account;
  }

  /** Ends the looks until another message waits. */
  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  #look(): void {
    const several = this.subscriptions() > 1; // a single one is left to the sidecar
    for (const [topic, account] of this.#accounts) {
      if (!account.waiting) this.#accounts.delete(topic);
      else if (several) account.idle++;
      this.returnCredit(account.advance());
    }
    if (!this.#accounts.size) this.stop();
  }
}
