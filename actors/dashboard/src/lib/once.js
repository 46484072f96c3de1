// Gives actions their ids. A request may have been carried out although its answer is an error, as at a change of leader. So the same
// action keeps its id until it has succeeded, and the cluster takes a second press of its button for a repetition.

/** A later press is meant as a new action. */
const MAX_AGE_MS = 10 * 60 * 1000;

/** @type {Map<string, { id: string, at: number }>} */
const unanswered = new Map();

function newId() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');
}

/**
 * Returns the id of an action that has not succeeded yet, if there is one.
 * @param {unknown} action
 */
export function idOf(action) {
  const earlier = unanswered.get(JSON.stringify(action));
  return earlier && Date.now() - earlier.at < MAX_AGE_MS ? earlier.id : undefined;
}

/**
 * Runs `work` with the id of an action.
 * @template T
 * @param {unknown} action all that tells it from other actions
 * @param {(id: string) => Promise<T>} work
 */
export async function once(action, work) {
  const key = JSON.stringify(action);
  const id = idOf(action) ?? newId();
  unanswered.set(key, { id, at: Date.now() });

  const result = await work(id);
  unanswered.delete(key);
  return result;
}
