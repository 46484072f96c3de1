//! Ports that belong to one test, while other tests run in other processes.

use std::net::TcpListener;

/// The number of ports in a lease.
pub const LEASED_PORTS: u16 = 9;

/// A block starts with one more port, at which its owner listens. That keeps others out until the owner exits.
const BLOCK_PORTS: u16 = LEASED_PORTS + 1;

/// The blocks are below the ports of the tests' Kafka brokers, and below those that the system gives to connections.
const FIRST_PORT: u16 = 12_000;
const BLOCKS: u16 = 600;

/// Reserves [`LEASED_PORTS`] free ports in a row until this process exits, and returns the first.
///
/// # Panics
///
/// Panics if all blocks are in use.
pub fn lease() -> u16 {
    // Tests start at different blocks, so that a late client of one test doesn't reach the next test's server.
    let start = std::process::id() as u16 % BLOCKS;
    let mut blocks = (start..BLOCKS).chain(0..start);
    blocks.find_map(lease_block).expect("some ports are free")
}

fn lease_block(block: u16) -> Option<u16> {
    let bind = |port: u16| TcpListener::bind(("127.0.0.1", port)).ok();
    let lock_port = FIRST_PORT + block * BLOCK_PORTS;
    let lock = bind(lock_port)?;

    // Other programs know nothing of leases.
    let first = lock_port + 1;
    for port in first..first + LEASED_PORTS {
        bind(port)?;
    }

    std::mem::forget(lock);
    Some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leased_ports_are_not_leased_again_although_nothing_listens_at_them() {
        let first = lease();
        assert!(lease().abs_diff(first) >= LEASED_PORTS);
    }
}
