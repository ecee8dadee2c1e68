// The members: who leads, who is behind, sizes and alarms; and how fast the asked member works, in charts.
import { call, metrics } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { bytes, duration, grouped, hexId, rate } from '../lib/format.js';
import { gauge, parseMetrics, perSecond, quantile } from '../lib/metrics.js';
import { chart } from '../parts/chart.js';
import { every } from '../parts/every.js';

const kPeriodMs = 2000;
const kPoints = 60;  // two minutes

// Kept while other views are open, so that the lines go on.
const readings = [];
const points = [];

export function clusterView(_, __, signal) {
  const state = h('div', { role: 'status' });
  const rows = h('tbody');
  const charts = h('div', { class: 'charts' });
  const asked = h('p', { class: 'quiet' });
  const read = async () => {
    const { members = [], header } = await call('cluster/member/list', { linearizable: false }, { signal });
    members.sort((a, b) => ((a.name ?? '') < (b.name ?? '') ? -1 : 1));
    const states = await Promise.all(members.map((member) => statusOf(member, header.member_id, signal)));
    const own = states.find((status) => status?.header.member_id === header.member_id);
    const leader = own?.leader;
    // The list of alarms needs a leader.
    const { alarms = [] } = Number(leader) ? await call('maintenance/alarm', { action: 'GET' }, { signal }).catch(() => ({})) : {};
    const furthest = Math.max(...states.map((status) => Number(status?.raftIndex ?? 0)));
    rows.replaceChildren(...members.map((member, i) => row(member, states[i], leader, furthest)));
    const nameOf = (id) => members.find((member) => member.ID === id)?.name || hexId(id);
    state.replaceChildren(...warnings(members, states, leader, alarms, nameOf));
    asked.textContent = `Rates and latencies of ${nameOf(header.member_id)}, the member that this page comes from.`;
    sample(await metrics(signal));
    charts.replaceChildren(...drawCharts());
  };
  every(kPeriodMs, read, state, signal);
  return {
    element: h('div', { class: 'page' }, h('header', null, h('h1', null, 'Cluster')), state,
      h('table', { class: 'members' }, h('thead', null, h('tr', null, h('th', null, 'Member'), h('th', null, 'Role'), h('th', { class: 'number' }, 'Behind by'),
        h('th', { class: 'number' }, 'Size'), h('th', { class: 'number optional' }, 'Log index'), h('th', { class: 'optional' }, 'API level'), h('th', { class: 'optional' }, 'Clients at'))), rows),
      asked, charts),
  };
}

// Any member can ask the others. Null when there is no answer.
const statusOf = (member, own, signal) =>
  call('maintenance/status', {}, { signal, metadata: member.ID === own ? {} : { 'Ask-Member': hexId(member.ID) } }).catch((error) => {
    if (error.name === 'AbortError') throw error;
    return null;
  });

function row(member, status, leader, furthest) {
  const behind = status && furthest - Number(status.raftAppliedIndex ?? 0);
  const role = !status ? 'no answer' : member.ID === leader ? 'leader' : member.isLearner ? 'learner' : 'follower';
  const inUse = status && Number(status.dbSizeInUse ?? 0);
  return h('tr', null,
    h('td', null, h('strong', null, member.name || 'not started'), h('small', { class: 'optional' }, hexId(member.ID))),
    h('td', null, h('span', { class: `role ${role.replace(' ', '-')}` }, role)),
    h('td', { class: 'number' }, status ? (behind > 0 ? `${grouped(behind)} entries` : '0') : '–'),
    h('td', { class: 'number' }, status ? bytes(status.dbSize ?? 0) : '–', status && h('small', { class: 'optional' }, `${bytes(inUse)} in use`)),
    h('td', { class: 'number optional' }, status ? grouped(status.raftAppliedIndex ?? 0) : '–'),
    h('td', { class: 'optional' }, status?.version ?? '–'),
    h('td', { class: 'optional' }, (member.clientURLs ?? []).join(' ')));
}

// A full quota and a short disk raise the same alarm, but the ways out differ.
function advice(alarm, status) {
  if (alarm === 'CORRUPT') return 'its state differs from the others’. Replace this member';
  if (alarm !== 'NOSPACE') return 'see the log';
  const quota = Number(status?.dbSizeQuota ?? 0);
  if (status && quota <= 0) return 'its disk is nearly full. Free some space there: the alarm then ends by itself';
  if (status && Number(status.dbSize) >= 0.9 * quota) {
    return 'it has reached its quota, so writes are refused. Compact the history, then end the alarm: kvctl alarm disarm';
  }
  return 'its disk is nearly full, or its quota was reached. kvctl doctor says what to do';
}

function warnings(members, states, leader, alarms, nameOf) {
  const warning = (text) => h('p', { class: 'warning' }, text);
  const silent = members.filter((_, i) => !states[i]);
  const voters = members.filter((member) => !member.isLearner).length;
  const found = alarms.map(({ memberID = '0', alarm }) =>
    warning(`${alarm} on ${nameOf(memberID)}: ${advice(alarm, states[members.findIndex(({ ID }) => ID === memberID)])}.`));
  if (!leader || leader === '0') found.push(warning('There is no leader: nothing can be written until a majority of the members is connected.'));
  if (silent.length) {
    const spare = Math.floor((voters - 1) / 2) - silent.filter((member) => !member.isLearner).length;
    const left = spare > 0 ? `${spare} more may fail` : spare === 0 ? 'no other may fail' : 'there is no majority';
    found.push(warning(`No answer from ${silent.map((member) => member.name || hexId(member.ID)).join(', ')}: ${left}.`));
  }
  return found;
}

function sample(text) {
  readings.push({ at: performance.now(), metrics: parseMetrics(text) });
  if (readings.length > 2) readings.shift();
  const [before, after] = readings;
  // After a pause, a rate would be that of the whole pause.
  if (!after || after.at - before.at > 10 * kPeriodMs) return;
  const latency = (method, q) => quantile(before, after, 'grpc_server_handling_seconds', q, `grpc_method="${method}"`);
  points.push({
    puts: perSecond(before, after, 'etcd_mvcc_put_total') + perSecond(before, after, 'etcd_mvcc_delete_total'),
    reads: perSecond(before, after, 'etcd_mvcc_range_total'),
    put: [latency('Put', 0.5), latency('Put', 0.99)],
    range: [latency('Range', 0.5), latency('Range', 0.99)],
    sync: quantile(before, after, 'etcd_disk_wal_fsync_duration_seconds', 0.99),
    trip: quantile(before, after, 'etcd_network_peer_round_trip_time_seconds', 0.99),
    clients: gauge(after.metrics, 'kvd_client_connections'),
    watchers: gauge(after.metrics, 'etcd_debugging_mvcc_watcher_total'),
  });
  if (points.length > kPoints) points.shift();
}

function drawCharts() {
  if (!points.length) return [];
  const line = (name, i) => points.map((point) => (i === undefined ? point[name] : point[name][i]));
  const draw = (title, series, format, names) => chart({ title, series, format, names, length: kPoints });
  const quantiles = ['median', 'p99'];
  return [
    draw('Writes a second', [line('puts')], rate),
    draw('Reads a second', [line('reads')], rate),
    draw('A put takes', [line('put', 0), line('put', 1)], duration, quantiles),
    draw('A read takes', [line('range', 0), line('range', 1)], duration, quantiles),
    draw('A sync of the log takes', [line('sync')], duration, ['p99']),
    draw('Round trip to members', [line('trip')], duration, ['p99']),
    draw('Client connections', [line('clients')], grouped),
    draw('Watches', [line('watchers')], grouped),
  ];
}
