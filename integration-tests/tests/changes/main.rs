//! Jobs that follow a database: through PostgreSQL's log, and through a real Debezium. Each test has its own server.

mod application;
mod cache;
mod connections;
mod constraints;
mod debezium;
mod faults;
mod golden;
mod kills;
mod repairs;
mod values;
