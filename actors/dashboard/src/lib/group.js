// The members of a cluster's Raft group, in words and as places in a drawing.

/**
 * @typedef {object} Actor
 * @property {string} name
 * @property {number} queued
 * @property {number} message_rate
 * @property {number} busy
 * @property {number} longest_turn_ms
 */

/**
 * @typedef {object} Member
 * @property {number} id
 * @property {string} url
 * @property {string} region
 * @property {'leader' | 'follower' | 'learner' | 'silent'} role
 * @property {number | null} term
 * @property {number | null} lag
 * @property {string | null} obstacle
 * @property {Actor[]} actors
 */

/** @typedef {{ x: number, y: number }} Point */

/** The size of a member's box. */
export const BOX = { width: 124, height: 76 };

const ROLES = { leader: 'leads', follower: 'follows', learner: 'learns', silent: 'does not answer' };

/**
 * Returns the role of a member, with its term.
 * @param {Pick<Member, 'role' | 'term'>} member
 * @returns {string}
 */
export function standing({ role, term }) {
  return term == null ? ROLES[role] : `${ROLES[role]}, term ${term}`;
}

/**
 * Returns the lag of a member; an empty text if it is unknown, and for the leader.
 * @param {Member} member
 * @returns {string}
 */
export function lagText({ role, lag }) {
  if (lag == null || role === 'leader') return '';
  if (lag === 0) return 'has all changes';
  return lag === 1 ? '1 change behind' : `${lag} changes behind`;
}

/**
 * Places the members on a ring, with those of a region side by side. An election moves none of them.
 * @param {Member[]} members
 * @returns {(Member & Point)[]}
 */
export function onRing(members) {
  const radius = members.length < 2 ? 0 : Math.max(members.length < 4 ? 120 : 145, 30 * members.length);
  const sorted = members.toSorted((a, b) => a.region.localeCompare(b.region) || a.id - b.id);
  return sorted.map((member, index) => {
    const angle = (2 * Math.PI * index) / members.length;
    return { ...member, x: radius * Math.sin(angle), y: -0.85 * radius * Math.cos(angle) };
  });
}

/**
 * Returns the point at which a line towards `other` leaves the box around `centre`.
 * @param {Point} centre
 * @param {Point} other
 * @returns {Point}
 */
export function edge(centre, other) {
  const [dx, dy] = [other.x - centre.x, other.y - centre.y];
  const share = Math.min((BOX.width / 2 + 3) / Math.abs(dx), (BOX.height / 2 + 3) / Math.abs(dy));
  return { x: centre.x + share * dx, y: centre.y + share * dy };
}
