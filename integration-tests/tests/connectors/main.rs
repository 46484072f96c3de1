//! Whole jobs with files, HTTP services, PostgreSQL and object stores.

mod clouds;
mod files;
mod http;
mod one_writer;
mod postgres;
mod s3;
mod tls;
