use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::machine::{Machine, MachineId};

/// The behaviour of the name servers in a simulated network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum NameService {
    /// They answer at once, with the current address of the machine.
    #[default]
    Healthy,
    /// They answer after a delay, as when the first of two name servers is silent.
    Slow(Duration),
    /// Lookups fail after a delay, as when all name servers are silent.
    Failing(Duration),
    /// They return the address that the machine had before it [moved](super::SimNetwork::move_machine).
    Stale,
    /// They return two addresses: one that drops all packets, and then that of the machine.
    DeadAddressFirst,
}

/// An address without a machine, which drops all packets.
const DEAD_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 255, 255, 1);

impl NameService {
    /// How long a lookup takes.
    pub(super) fn delay(self) -> Duration {
        match self {
            Self::Slow(delay) | Self::Failing(delay) => delay,
            Self::Healthy | Self::Stale | Self::DeadAddressFirst => Duration::ZERO,
        }
    }

    /// Resolves the name of one of `machines`.
    pub(super) fn look_up(self, machines: &[Machine], name: &str) -> io::Result<Vec<Ipv4Addr>> {
        let unknown = |what| Err(io::Error::new(io::ErrorKind::NotFound, what));
        match (self, machines.iter().find(|machine| &*machine.name == name)) {
            (Self::Failing(_), _) => {
                unknown(format!("cannot resolve `{name}`: the name service fails"))
            }
            (_, None) => unknown(format!("no machine of this network is called `{name}`")),
            (Self::Stale, Some(machine)) => Ok(vec![machine.former_ip.unwrap_or(machine.ip)]),
            (Self::DeadAddressFirst, Some(machine)) => Ok(vec![DEAD_ADDRESS, machine.ip]),
            (_, Some(machine)) => Ok(vec![machine.ip]),
        }
    }
}

/// The addresses that machines have left, and that other machines may get.
#[derive(Default)]
pub(super) struct AddressPool {
    left: VecDeque<Ipv4Addr>,
    /// The number of new addresses assigned to moved machines.
    assigned: u16,
}

impl AddressPool {
    /// The machine at `ip`, as seen from `from`; None if packets to it are dropped.
    pub(super) fn locate(
        &self,
        machines: &[Machine],
        from: MachineId,
        ip: IpAddr,
    ) -> io::Result<Option<MachineId>> {
        if ip.is_loopback() {
            return Ok(Some(from));
        }
        let machine = machines.iter().position(|machine| machine.ip == ip);
        if machine.is_none() && ip != DEAD_ADDRESS && !self.left.iter().any(|left| *left == ip) {
            let what = format!("no machine of this network has the address {ip}");
            return Err(io::Error::new(io::ErrorKind::NotFound, what));
        }
        Ok(machine)
    }

    /// Takes `former` back and returns another address, preferably one that a machine has left.
    pub(super) fn exchange(&mut self, former: Ipv4Addr) -> Ipv4Addr {
        let ip = self.left.pop_front().unwrap_or_else(|| {
            self.assigned += 1;
            let [high, low] = self.assigned.to_be_bytes();
            Ipv4Addr::new(10, 1, high, low)
        });
        self.left.push_back(former);
        ip
    }
}
