// Calls of the JSON gateway (docs/api.md), with the token of the session that is logged in.

const gateway = new URL('../../v3/', import.meta.url);
const kTokenName = 'kvd-token';
const kUserName = 'kvd-user';

export class ApiError extends Error {
  constructor(message, code, status) {
    super(message.replace(/^rpc error: code = \w+ desc = /, '').replace(/^etcdserver: /, '').replace(/^./, (c) => c.toUpperCase()));
    this.code = code; // as in gRPC
    this.status = status;
  }
  get denied() {
    return this.code === 7;
  }
  // The server does not know who is asking (any more).
  get needsLogin() {
    return this.code === 16 || /user name is empty|invalid auth token|revision of auth store is old/i.test(this.message);
  }
}

// The token is kept until the tab is closed. No cookie: another site's pages can't make the browser send it.
export const session = {
  get user() {
    return sessionStorage.getItem(kUserName);
  },
  begin(user, token) {
    sessionStorage.setItem(kUserName, user);
    sessionStorage.setItem(kTokenName, token);
  },
  end() {
    sessionStorage.removeItem(kUserName);
    sessionStorage.removeItem(kTokenName);
  },
  onRefused: () => {}, // a login is needed
};

function options(body, signal, metadata, accept = 'application/json') {
  const headers = { 'Content-Type': 'application/json', Accept: accept };
  const token = sessionStorage.getItem(kTokenName);
  if (token) headers.Authorization = token;
  for (const [name, value] of Object.entries(metadata ?? {})) headers[`Grpc-Metadata-${name}`] = value;
  return { method: 'POST', headers, body, signal, cache: 'no-store' };
}

async function send(path, body, signal, metadata, accept) {
  let response;
  try {
    response = await fetch(new URL(path, gateway), options(body, signal, metadata, accept));
  } catch (error) {
    if (error.name === 'AbortError') throw error;
    throw new ApiError('The server can’t be reached', 14, 0);
  }
  if (response.ok) return response;
  const told = await response.json().catch(() => ({}));
  const reason = told.error?.message ?? told.message ?? told.error ?? `The server answers ${response.status}`;
  throw refused(new ApiError(reason, told.error?.code ?? told.code, response.status));
}

function refused(error) {
  if (error.needsLogin) session.onRefused(error);
  return error;
}

export async function call(path, request = {}, { signal, metadata } = {}) {
  return (await send(path, JSON.stringify(request), signal, metadata)).json();
}

// The results of a streaming call, as they arrive. Ends when the server ends the stream; `signal` stops it.
export async function* stream(path, requests, signal) {
  // Server-Sent Events, read by fetch: an EventSource can't send the token in a header.
  const body = requests.map((request) => JSON.stringify(request)).join('\n');
  const response = await send(path, body, signal, {}, 'text/event-stream');
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  try {
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return;
      rest += value;
      if (!value.includes('\n')) continue;  // a long line arrives in many parts
      const lines = rest.split('\n');
      rest = lines.pop();
      for (const line of lines) {
        if (!line.startsWith('data:')) continue;
        const { result, error } = JSON.parse(line.slice('data:'.length));
        if (error) throw refused(new ApiError(error.message, error.code, error.http_code));
        yield result;
      }
    }
  } finally {
    reader.cancel().catch(() => {});  // closes the connection if the caller has enough
  }
}

export const settings = () => fetch(new URL('../settings.json', import.meta.url), { cache: 'no-store' }).then((r) => r.json());
// Why the member has no leader, or '' if it has one. This needs no login, which a cluster without a majority can't give.
export async function whyNoLeader() {
  const url = new URL('../../health?exclude=NOSPACE&exclude=CORRUPT', import.meta.url);
  const { reason, detail } = await fetch(url, { cache: 'no-store' }).then((r) => r.json()).catch(() => ({}));
  return reason === 'RAFT NO LEADER' ? detail || 'the members are electing one' : '';
}
export const metrics = (signal) => fetch(new URL('../../metrics', import.meta.url), { signal, cache: 'no-store' }).then((r) => r.text());
