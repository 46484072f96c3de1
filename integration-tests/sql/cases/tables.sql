CREATE TABLE orders (
  id BIGINT PRIMARY KEY, shop STRING, cents BIGINT, t TIMESTAMP(3), WATERMARK FOR t AS t - INTERVAL '1' MINUTE
) WITH ('connector' = 'filesystem', 'path' = 'integration-tests/sql/cases/orders.csv', 'format' = 'csv');

CREATE TABLE result (shop STRING, x BIGINT, y BIGINT) WITH ('connector' = 'print');
