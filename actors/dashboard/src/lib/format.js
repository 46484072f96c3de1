// Numbers, times and sizes as people read them.

const UNITS = ['', 'k', 'M', 'G', 'T'];

/** Returns a number with three digits and a unit, such as 31.4 k. */
export function short(value) {
  if (value == null || Number.isNaN(value)) return '-';
  let unit = 0;
  let rest = Math.abs(value);
  while (rest >= 999.5 && unit < UNITS.length - 1) {
    rest /= 1000;
    unit += 1;
  }
  const digits = unit === 0 ? Math.min(rest < 10 && rest % 1 ? 1 : 0, 1) : rest < 10 ? 2 : rest < 100 ? 1 : 0;
  return `${value < 0 ? '-' : ''}${rest.toFixed(digits)}${UNITS[unit] ? ` ${UNITS[unit]}` : ''}`;
}

/** Returns a share between 0 and 1 in percent. */
export function percent(share) {
  return `${Math.round(100 * (share ?? 0))} %`;
}

/** Returns the name of a back pressure between 0 and 1. A job can fall behind without any, so none is called healthy. */
export function pressureLevel(pressure) {
  if (pressure < 0.3) return 'low';
  if (pressure < 0.6) return 'moderate';
  return pressure < 0.8 ? 'high' : 'critical';
}

/** Returns a number of bytes with its unit. */
export function bytes(count) {
  let [value, unit] = [count ?? 0, 0];
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  while (value >= 1000 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${unit ? value.toFixed(1) : value} ${units[unit]}`;
}

/** Returns a duration in milliseconds in its two largest units. */
export function duration(ms) {
  if (ms == null) return '-';
  if (ms < 1000) return `${Math.round(ms)} ms`;
  const seconds = Math.floor(ms / 1000);
  if (seconds < 60) return `${ms < 10000 ? (ms / 1000).toFixed(1) : seconds} s`;
  const parts = [
    [Math.floor(seconds / 86400), 'd'],
    [Math.floor(seconds / 3600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'min'],
    [seconds % 60, 's'],
  ];
  const first = parts.findIndex(([value]) => value > 0);
  return parts
    .slice(first, first + 2)
    .filter(([value]) => value > 0)
    .map(([value, unit]) => `${value} ${unit}`)
    .join(' ');
}

// Made once: it takes longer than to use it a hundred times.
const TIME_OF_DAY = new Intl.DateTimeFormat(undefined, { timeStyle: 'medium', hourCycle: 'h23' });
const DAY = new Intl.DateTimeFormat(undefined, { day: 'numeric', month: 'short' });

/** Returns the time of day of a time in milliseconds since 1970. */
export function clock(at) {
  return TIME_OF_DAY.format(at);
}

/** Returns a time in milliseconds since 1970, with its day unless that is today. */
export function moment(at) {
  const isToday = new Date(at).toDateString() === new Date().toDateString();
  return isToday ? clock(at) : `${DAY.format(at)}, ${clock(at)}`;
}

/** Returns an event time; days matter, as streams may be replayed. */
export function eventTime(at) {
  if (at == null) return 'none yet';
  if (at >= 8.64e15) return 'end of input';
  if (at <= -8.64e15) return 'none yet';
  return new Date(at).toISOString().replace('T', ' ').replace(/\.000Z$|Z$/, '');
}
