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
 * Returns the values of those of some variables that have one.
 * @param {string[]} names
 * @param {Record<string, string>} values
 */
export function filledIn(names, values) {
  return Object.fromEntries(names.flatMap((name) => (values[name] ? [[name, values[name]]] : [])));
}

/** The fields that each new job has. */
export const JOB_FIELDS = { name: '', parallelism: '', checkpoints: '', interval: '10', folder: '', options: '', showsRecords: false };

/**
 * Returns the arguments of a job: those of its fields, and then its further options.
 * @param {typeof JOB_FIELDS} fields
 */
export function argumentsOf({ parallelism, checkpoints, interval, options, showsRecords }) {
  const further = words(options);
  const own = [
    parallelism && `--parallelism=${parallelism}`,
    checkpoints && `--checkpoint-dir=${checkpoints}`,
    checkpoints && interval && `--checkpoint-interval=${Math.round(1000 * Number(interval))}`,
    showsRecords && '--show-records',
  ];
  /** @param {string} option */
  const isGiven = (option) => further.some((word) => word.split('=')[0] === option.split('=')[0]);
  return [...further, ...own.flatMap((option) => (option && !isGiven(option) ? [option] : []))];
}

/**
 * Returns a script without its comments and its texts in quotes.
 * @param {string} script
 */
function codeOf(script) {
  return script.replace(/--.*|\/\*[^]*?\*\/|'[^']*'/g, ' ');
}

/**
 * Returns `true` if a script writes to a table, and can thus be a job.
 * @param {string} script
 */
export function writes(script) {
  return /\binsert\s+(into|overwrite)\b|\b(create|replace)\s+table\b[^;]*\bas\s*\(?\s*select\b/i.test(codeOf(script));
}

/**
 * Returns the tables and views that a script declares, with the columns of the tables.
 * @param {string} script
 */
export function tablesIn(script) {
  /** @type {Record<string, string[]>} */
  const tables = Object.create(null);
  for (const statement of codeOf(script).split(';')) {
    const [, name, rest] = /\bcreate\s+(?:temporary\s+)?(?:table|view)\s+(?:if\s+not\s+exists\s+)?([\w.`]+)\s*([^]*)/i.exec(statement) ?? [];
    if (!name) continue;

    // Types have commas within their own brackets.
    const list = rest.startsWith('(') ? rest.slice(1).replace(/\([^()]*\)|<[^<>]*>/g, '').split(')')[0] : '';
    const columns = list.split(',').map((column) => column.trim().split(/\s/)[0].replaceAll('`', ''));
    tables[name.replaceAll('`', '')] = columns.filter((column) => column && !/^(watermark|primary|constraint)$/i.test(column));
  }
  return tables;
}

/** A script that needs no other system. */
export const EXAMPLE = `-- Made-up orders, and the revenue of each shop. Preview shows the rows of the query.
CREATE TABLE orders (
  shop INT,
  cents INT
) WITH (
  'connector' = 'datagen',
  'rows-per-second' = '100',
  'fields.shop.min' = '1', 'fields.shop.max' = '10',
  'fields.cents.min' = '100', 'fields.cents.max' = '20000'
);

CREATE TABLE revenue (shop INT, orders BIGINT, cents BIGINT) WITH ('connector' = 'blackhole');

INSERT INTO revenue
SELECT shop, COUNT(*) AS orders, SUM(CAST(cents AS BIGINT)) AS cents
FROM orders
GROUP BY shop;
`;
