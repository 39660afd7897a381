use std::hash::{BuildHasher, RandomState};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

use anyhow::{Context, Result};

/// Below the ephemeral range: while a server is down, the system could otherwise give its port to a client.
const PORTS: Range<u16> = 7_000..10_000;

const ATTEMPTS: u16 = 256;

/// A reserved TCP port of 127.0.0.1. No other `Port` in any process gets its number, even while its server is down.
#[derive(Debug)]
pub struct Port {
    number: u16,
    /// The UDP port of the same number is the lock. The system releases it when this process ends.
    _lock: UdpSocket,
}

impl Port {
    /// Reserves a port until this is dropped.
    ///
    /// # Errors
    /// When no free port is found.
    pub fn reserve() -> Result<Self> {
        let random = RandomState::new();
        let mut numbers = (0..ATTEMPTS)
            .map(|attempt| PORTS.start + (random.hash_one(attempt) % PORTS.len() as u64) as u16);
        numbers.find_map(Self::lock).with_context(|| format!("no port in {PORTS:?} is free"))
    }

    /// The number of the port.
    pub fn number(&self) -> u16 {
        self.number
    }

    fn lock(number: u16) -> Option<Self> {
        let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, number)).ok()?;
        TcpListener::bind((Ipv4Addr::LOCALHOST, number)).ok()?;
        Some(Self { number, _lock: lock })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_reserved_once() {
        let port = Port::reserve().expect("a free port");
        assert!(Port::lock(port.number()).is_none());
    }
}
