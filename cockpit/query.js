// SPDX-License-Identifier: LGPL-2.1-or-later
// The rule that old data are never shown as current. All data of the page pass through a Query.

/** How long a value may be shown after the last moment at which it was known to be current. */
const AGE_MAX_MSEC = 10_000;

/** Keeps the result of an asynchronous function, and has at most one call of it in progress. */
export class Query {
    /** The message of the last call if that has failed, or "". A failure discards the value. */
    error = "";
    /** When the value was last known to be current, by Date.now(), which also counts a suspend. */
    confirmedAt = 0;
    #read;
    #onResult;
    #value;
    #version;
    #isReading = false;

    constructor(read, onResult) {
        this.#read = read;
        this.#onResult = onResult;
    }

    /** The result, or undefined if there is none that is recent enough. */
    get value() {
        return Math.abs(Date.now() - this.confirmedAt) < AGE_MAX_MSEC ? this.#value : undefined;
    }

    /**
     * Bring the value up to date. `version` stands for everything on which the value depends, as it was at
     * the time `seenAt`. If the value was read for that version, it is confirmed without a call.
     */
    async follow(version, seenAt) {
        if (this.#isReading || (this.error && seenAt === this.confirmedAt))
            return;
        if (!this.error && version === this.#version) {
            this.confirmedAt = seenAt;
            return;
        }
        this.#isReading = true;
        try {
            [this.#value, this.error] = [await this.#read(), ""];
        } catch (error) {
            [this.#value, this.error] = [undefined, error.message];
        }
        [this.#version, this.confirmedAt, this.#isReading] = [version, seenAt, false];
        this.#onResult();
    }
}
