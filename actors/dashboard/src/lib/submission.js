// Reads the fields of the form that submits a job.

/**
 * Splits options at spaces, except within quotes. No shell sees them.
 * @param {string} line
 */
export function words(line) {
  const quoted = /"([^"]*)"|'([^']*)'/g;
  if (/["']/.test(line.replace(quoted, ''))) throw new Error('A quote in the options is not closed.');

  const found = line.match(/(?:"[^"]*"|'[^']*'|[^\s"'])+/g) ?? [];
  return found.map((word) => word.replace(quoted, '$1$2'));
}

/**
 * Returns the names of the variables that a script uses, as in `${PASSWORD}`.
 * @param {string} script
 */
export function variablesIn(script) {
  return [...new Set(Array.from(script.matchAll(/\$\{(\w+)\}/g), ([, name]) => name))];
}

/**
 * Returns the start and the end of the word at a place. Columns count characters, and JavaScript counts halves of some.
 * @param {string} script
 * @param {{ line: number, column: number }} place
 * @returns {[number, number]}
 */
export function wordAt(script, { line, column }) {
  const lines = script.split('\n');
  const inLine = [...(lines[line - 1] ?? '')].slice(0, column - 1).join('');
  const start = [...lines.slice(0, line - 1), inLine].join('\n').length;
  return [start, start + (script.slice(start).match(/^(\w+|'[^']*')/)?.[0].length ?? 1)];
}
