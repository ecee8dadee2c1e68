// Users, roles, and the keys that a role gives access to.
import { call } from '../lib/api.js';
import { fromBase64, label, prefixEnd, toBase64 } from '../lib/bytes.js';

// { key, end, type }: one key when `end` is '', READ, WRITE or READWRITE.
const fromWire = (permission) => ({
  key: fromBase64(permission.key),
  end: fromBase64(permission.range_end),
  type: permission.permType ?? 'READ',  // the default is omitted
});

export const allKeys = { key: '\0', end: '\0' };
export const withPrefix = (prefix) => (prefix ? { key: prefix, end: prefixEnd(prefix) } : allKeys);

export function describe({ key, end }) {
  if (!end) return label(key);
  if (end === '\0') return key === '\0' || key === '' ? 'all keys' : `${label(key)} and all after it`;
  return prefixEnd(key) === end ? `${label(key)}*` : `${label(key)} to ${label(end)}`;
}

export async function users(signal) {
  const { users: names = [] } = await call('auth/user/list', {}, { signal });
  return Promise.all(names.map(async (name) => ({ name, roles: await rolesOf(name, signal) })));
}

const rolesOf = async (name, signal) => (await call('auth/user/get', { name }, { signal })).roles ?? [];

export async function roles(signal) {
  const { roles: names = [] } = await call('auth/role/list', {}, { signal });
  return Promise.all(names.map(async (name) => ({ name, permissions: await permissionsOf(name, signal) })));
}

const permissionsOf = async (role, signal) =>
  ((await call('auth/role/get', { role }, { signal })).perm ?? []).map(fromWire);

export const grant = (name, { key, end, type }) =>
  call('auth/role/grant', { name, perm: { permType: type, key: toBase64(key), range_end: toBase64(end) } });

export const revoke = (role, { key, end }) =>
  call('auth/role/revoke', { role, key: toBase64(key), range_end: toBase64(end) });

// Those of all the user's roles. Users may ask for their own.
export const permissionsOfUser = async (user, signal) =>
  (await Promise.all((await rolesOf(user, signal)).map((role) => permissionsOf(role, signal)))).flat();
