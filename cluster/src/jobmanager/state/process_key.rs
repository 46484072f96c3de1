//! Keys of the processes of jobs, by which JobManagers and TaskManagers name them.

/// Returns the key of a job's master.
pub(crate) fn master_key(job: &str, run: u64) -> String {
    format!("{job}/{run}/master")
}

/// Returns `true` for the key of a job's master.
pub(crate) fn is_master(key: &str) -> bool {
    key.ends_with("/master")
}

/// Returns the key of a worker.
pub(crate) fn worker_key(job: &str, run: u64, worker: u32, life: u32) -> String {
    format!("{job}/{run}/worker-{worker}-{life}")
}
