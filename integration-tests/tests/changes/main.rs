//! Jobs that follow a database: through PostgreSQL's log, and through a real Debezium. Each test has its own server.

mod debezium;
mod faults;
mod kills;
mod values;
