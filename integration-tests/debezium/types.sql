-- The table whose messages are in messages.jsonl.gz. `make debezium-messages` records them again.
CREATE TYPE mood AS ENUM ('fine', 'tired');
CREATE TABLE types (
    id bigint PRIMARY KEY,
    flag boolean, small smallint, whole integer, single real, ratio double precision,
    price numeric(9, 2), amount numeric, cash money,
    name text, code char(3), raw bytea, token uuid, document jsonb, mood mood, host inet,
    day date, clock time, coarse_clock time(3), zoned_clock timetz,
    local timestamp, coarse_local timestamp(3), instant timestamptz, span interval,
    numbers integer[], names text[], days date[], prices numeric(9, 2)[], locals timestamp[]
);
ALTER TABLE types ALTER days SET STORAGE EXTERNAL;

INSERT INTO types VALUES (
    1, true, -32768, 2147483647, 0.5, 0.1, 12.30, 0.04, 7.25,
    'Köln', 'abc', '\x00ff', '0191f3a2-7c4e-7b1a-9d2e-5f6a7b8c9d0e', '{"a": 1}', 'fine', '::1',
    '2026-03-01', '12:30:00.5', '12:30:00.5', '14:30:00.5+02',
    '2026-03-01 12:30:00.123', '2026-03-01 12:30:00.123', '2026-03-01 14:30:00.123456+02', '1 hour',
    '{1,NULL}', '{a,NULL}', '{2026-03-01}', '{12.30}', '{2026-03-01 12:30:00.123}'
);

-- After the snapshot
INSERT INTO types (id, price, amount, day, clock, coarse_clock, local, coarse_local, instant) VALUES
    (2, -0.01, -2.375, '1975-05-22', '00:00:01', '00:00:01', '1975-05-22', '1975-05-22', '1969-12-31 23:59:59.5Z'),
    -- In Base64, the digits of this price are "1234".
    (3, -26588.24, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
    (4, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
DELETE FROM types WHERE id = 4;
INSERT INTO types (id, local, coarse_local, instant) VALUES (5, 'infinity', '-infinity', 'infinity');

-- The update lacks the long array.
INSERT INTO types (id, days) VALUES (6, array_fill(date '2026-03-01', ARRAY[600]));
UPDATE types SET whole = 1 WHERE id = 6;
DELETE FROM types WHERE id = 6;

SELECT pg_logical_emit_message(true, 'test', 'end');
