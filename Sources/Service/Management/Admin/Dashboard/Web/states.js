// The API keeps its released words for states. People read the same words here as in the commands.

/** @type {Record<string, string | undefined>} */
const QUEUE_WORDS = { "retrying": "deferred", "waiting for upstream": "waiting", "failed": "bounced" };

/** @param {string} state Of a queued message or recipient. */
export function queueWord(state) {
  return QUEUE_WORDS[state] ?? state;
}

/** @param {string} state Of a recipient in the history. */
export function historyWord(state) {
  return state === "waiting" ? "pending" : state;
}

/** @param {{state: string, delayed?: string}} row A recipient in the history. */
export function rowWord({ state, delayed }) {
  return delayed ? "delayed" : historyWord(state);
}

/** @param {string} count The name of a count in a report. */
export function reportWord(count) {
  return count === "waiting" ? "queued" : count;
}
