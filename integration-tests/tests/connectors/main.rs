//! Whole jobs with files, HTTP services, PostgreSQL and S3.

mod files;
mod http;
mod one_writer;
mod postgres;
mod s3;
