// Requests to the server of the job. The token goes into a header, which `EventSource` can't send: so events are read
// with `fetch`.

const KEY = 'tidegate-token';

function parsed(text) {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

export class Refused extends Error {
  constructor(status, text) {
    const { errors, message, line, column } = parsed(text);
    super(errors?.join(' ') || message || text.trim() || `the server answered ${status}`);
    this.status = status;
    /** The place of a mistake in a script. */
    this.place = line ? { line, column } : null;
  }
}

export const token = {
  get: () => sessionStorage.getItem(KEY) ?? '',
  set: (value) => sessionStorage.setItem(KEY, value),
  /** Runs when the server refuses an action. Whoever may look at a local cluster has not needed a token so far. */
  onNeeded: () => {},
};

async function ask(path, { headers = {}, ...options } = {}) {
  if (token.get()) headers.authorization = `Bearer ${token.get()}`;
  // A path with a slash at its start belongs to Flink's API.
  const answer = await fetch(path.startsWith('/') ? `.${path}` : `./tidegate/v1/${path}`, { headers, ...options });
  if (answer.ok) return answer;

  const refusal = new Refused(answer.status, await answer.text());
  // No token helps a page behind a proxy that the cluster doesn't know.
  const isOfProxy = refusal.message.includes('rest.allowed-origins');
  if (options.method === 'POST' && [401, 403].includes(answer.status) && !isOfProxy) token.onNeeded();
  throw refusal;
}

export async function get(path, options = {}) {
  return (await ask(path, options)).json();
}

export async function getText(path) {
  return (await ask(path)).text();
}

/** Sends something as JSON, and returns the answer if there is one. */
export async function send(path, content) {
  const headers = { 'content-type': 'application/json' };
  const answer = await ask(path, { method: 'POST', headers, body: JSON.stringify(content) });
  const text = await answer.text();
  return text && JSON.parse(text);
}

/** Stores a program in the cluster, and returns its id. */
export async function upload(file) {
  const body = new FormData();
  body.append('jarfile', file);
  return (await get('/jars/upload', { method: 'POST', body })).filename;
}

/** Calls `receive` with each event until the stream ends or `signal` aborts it. */
export async function listen(path, receive, signal) {
  const answer = await ask(path, { signal });
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = '';
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    text += value;
    const events = text.split('\n\n');
    text = events.pop();
    for (const event of events) {
      const data = event.split('\n').find((line) => line.startsWith('data: '));
      if (data) receive(JSON.parse(data.slice(6)));
    }
  }
}
