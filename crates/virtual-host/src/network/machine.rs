use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::Waker;

/// The index of a machine in its network.
pub(super) type MachineId = usize;

/// The machines of a network must fit in one block of addresses.
pub(super) const MACHINES_MAX: usize = 250;

/// The length of the backlog that tokio requests.
pub(super) const BACKLOG_MAX: usize = 1024;

/// The ephemeral ports of Linux. They also limit the number of connections from a machine.
const EPHEMERAL: std::ops::RangeInclusive<u16> = 32_768..=60_999;

/// The kernel of a machine, as its network sees it.
pub(super) struct Machine {
    pub(super) name: Arc<str>,
    pub(super) ip: Ipv4Addr,
    /// The address before the machine was moved.
    pub(super) former_ip: Option<Ipv4Addr>,
    pub(super) is_up: bool,
    /// The id of the host that controls the machine. It changes when the host is replaced.
    pub(super) owner: u64,
    /// Counts the processes of the machine.
    pub(super) generation: u64,
    pub(super) listeners: BTreeMap<u16, ListeningPort>,
    /// The local ports of outgoing connections.
    ports: BTreeSet<u16>,
    next_port: u16,
}

/// A port on which a process listens.
pub(super) struct ListeningPort {
    pub(super) id: u64,
    /// Connections that can be accepted.
    pub(super) backlog: VecDeque<u64>,
    /// The running calls of `accept`, in order.
    pub(super) waiting: BTreeMap<u64, Waker>,
}

impl Machine {
    pub(super) fn new(name: &str, id: MachineId) -> Self {
        let last = u8::try_from(id + 1).expect("a network has at most 250 machines");
        Self {
            name: name.into(),
            ip: Ipv4Addr::new(10, 0, 0, last),
            former_ip: None,
            is_up: true,
            owner: 0,
            generation: 0,
            listeners: BTreeMap::new(),
            ports: BTreeSet::new(),
            next_port: *EPHEMERAL.start(),
        }
    }

    pub(super) fn address(&self, port: u16) -> SocketAddr {
        (self.ip, port).into()
    }

    /// Reserves a free port until [`release_port`](Self::release_port).
    pub(super) fn take_port(&mut self) -> io::Result<u16> {
        let port = self.free_port()?;
        self.ports.insert(port);
        Ok(port)
    }

    pub(super) fn release_port(&mut self, port: u16) {
        self.ports.remove(&port);
    }

    /// Listens on `port`, or on a free one if it is zero.
    pub(super) fn listen(&mut self, port: u16, id: u64) -> io::Result<u16> {
        let port = if port == 0 { self.free_port()? } else { port };
        if self.ports.contains(&port) || self.listeners.contains_key(&port) {
            let what = format!("port {port} of {} is in use", self.name);
            return Err(io::Error::new(io::ErrorKind::AddrInUse, what));
        }
        let listening = ListeningPort { id, backlog: VecDeque::new(), waiting: BTreeMap::new() };
        self.listeners.insert(port, listening);
        Ok(port)
    }

    fn free_port(&mut self) -> io::Result<u16> {
        for _ in EPHEMERAL {
            let port = self.next_port;
            self.next_port = if port == *EPHEMERAL.end() { *EPHEMERAL.start() } else { port + 1 };
            if !self.ports.contains(&port) && !self.listeners.contains_key(&port) {
                return Ok(port);
            }
        }
        let what = format!("{} has no free port", self.name);
        Err(io::Error::new(io::ErrorKind::AddrNotAvailable, what))
    }
}
