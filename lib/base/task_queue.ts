/** Runs asynchronous tasks in the order in which they were queued, by default one at a time. */
export class TaskQueue {
  #runningCount = 0;
  readonly #waiting: (() => void)[] = [];

  /** @param concurrency The maximum number of tasks that run at the same time. */
  constructor(private readonly concurrency = 1) {}

  /**
   * Queues `task` and settles with its outcome. The task never starts synchronously, and its failure does not affect
   * later tasks.
   */
  async run<T>(task: () => T | Promise<T>): Promise<T> {
    await this.#acquire();
    try {
      return await task();
    } finally {
      this.#release();
    }
  }

  /** Resolves when every task queued so far has finished. This holds only with a concurrency of 1. */
  flush(): Promise<void> {
    return this.run(() => {});
  }

  #acquire(): Promise<void> {
    if (this.#runningCount >= this.concurrency) return new Promise((resolve) => this.#waiting.push(resolve));
    this.#runningCount++;
    return Promise.resolve();
  }

  #release(): void {
    const startNext = this.#waiting.shift();
    if (startNext === undefined) this.#runningCount--;
    else startNext();
  }
}
