/** Rates each aspect of a server's health. */

import { count, duration, plural, size, time } from '../format.js';
import type { ServerHealth } from '../server.js';
import type { Tone } from '../ui/parts.js';

export type Rating = readonly [tone: Tone, headline: string, detail: string];

const LOW_DISK_FRACTION = 0.1;
const OLD_BACKUP_MS = 86_400_000;

/** The verdict on the whole server, which no other aspect or warning may contradict. */
function server(health: ServerHealth, aspects: Record<string, Rating>): Rating {
  const { problem, members, version, warnings = [] } = health;
  if (problem !== null) return ['bad', 'Unhealthy', problem];
  const failures = Object.entries(aspects).filter(([, [tone]]) => tone === 'bad');
  if (failures.length > 0) {
    const causes = failures.map(([title, [, headline]]) => `${title}: ${headline}`);
    return ['bad', 'Unhealthy', causes.join('; ')];
  }
  const affected = members.filter((member) => !member.isReachable || member.problem).length;
  if (affected > 0) return ['warn', 'Degraded', `${plural(affected, 'member')} affected`];
  if (warnings.length > 0) return ['warn', 'Needs attention', plural(warnings.length, 'warning')];
  const kind = members.length > 0 ? plural(members.length, 'member') : 'Single node';
  return ['good', 'Healthy', `${kind}, version ${version}`];
}

function disk({ dataBytes, freeBytes, totalBytes }: ServerHealth['disk']): Rating {
  if (dataBytes === null || freeBytes === null || totalBytes === null) {
    return ['plain', 'Unknown', 'The database is in memory, or the disk did not respond'];
  }
  const detail = `The database uses ${size(dataBytes)} of ${size(totalBytes)}`;
  if (freeBytes < totalBytes * LOW_DISK_FRACTION)
    return ['bad', `Only ${size(freeBytes)} free`, detail];
  return ['good', `${size(freeBytes)} free`, detail];
}

function backup(last: ServerHealth['backup'], nowMs: number): Rating {
  if (last === null) return ['warn', 'Unknown', 'None reported since this server started'];
  if (last.timestampMs === 0) return ['warn', 'Incomplete', `At position ${last.position}`];
  const ageMs = Math.max(0, nowMs - last.timestampMs);
  const detail = `Complete to ${time(Math.floor(last.timestampMs / 1000))} UTC`;
  return [ageMs > OLD_BACKUP_MS ? 'warn' : 'good', `${duration(ageMs)} ago`, detail];
}

function encryption(pending: ServerHealth['encryption']): Rating {
  if (pending === null) return ['warn', 'Off', 'Kimberlite does not encrypt its files'];
  const { plaintextBytes, oldKeyBytes } = pending;
  if (plaintextBytes > 0)
    return ['warn', 'Converting', `${size(plaintextBytes)} still unencrypted`];
  if (oldKeyBytes > 0) return ['warn', 'Rotating', `${size(oldKeyBytes)} still under an old key`];
  return ['good', 'On', 'All files use the current key'];
}

function scrub({ rate, bytes, passes, damagedPlaces }: ServerHealth['scrub']): Rating {
  if (damagedPlaces > 0)
    return ['bad', 'Damaged', `${plural(damagedPlaces, 'place')}; see the server’s log`];
  if (rate === 0) return ['warn', 'Off', 'The background scrub is disabled'];
  const detail = `${size(bytes)} checked since startup; full passes: ${count(passes)}`;
  return passes > 0 ? ['good', 'No damage', detail] : ['plain', 'In progress', detail];
}

export function summarize(health: ServerHealth, nowMs: number): Record<string, Rating> {
  const aspects = {
    Disk: disk(health.disk),
    'Last backup': backup(health.backup, nowMs),
    Encryption: encryption(health.encryption),
    'Storage check': scrub(health.scrub),
  };
  return { Server: server(health, aspects), ...aspects };
}
