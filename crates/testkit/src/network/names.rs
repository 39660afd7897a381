use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use super::machine::MachineId;
use super::state::NetworkState;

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
pub(super) const DEAD_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 255, 255, 1);

impl NameService {
    /// How long a lookup takes.
    pub(super) fn delay(self) -> Duration {
        match self {
            Self::Slow(delay) | Self::Failing(delay) => delay,
            Self::Healthy | Self::Stale | Self::DeadAddressFirst => Duration::ZERO,
        }
    }
}

impl NetworkState {
    /// Resolves the name of a machine, as `service` does.
    pub(super) fn look_up(
        &mut self,
        name: &str,
        service: NameService,
    ) -> io::Result<Vec<Ipv4Addr>> {
        self.counts.lookups += 1;
        let machine = self.find(name).map(|machine| &self.machines[machine]);
        let machine = machine.filter(|_| !matches!(service, NameService::Failing(_)));
        let Some(machine) = machine else {
            self.counts.failed_lookups += 1;
            let what = match service {
                NameService::Failing(_) => {
                    format!("cannot resolve `{name}`: the name service fails")
                }
                _ => format!("no machine of this network is called `{name}`"),
            };
            return Err(io::Error::new(io::ErrorKind::NotFound, what));
        };
        Ok(match service {
            NameService::Stale => vec![machine.former_ip.unwrap_or(machine.ip)],
            NameService::DeadAddressFirst => vec![DEAD_ADDRESS, machine.ip],
            _ => vec![machine.ip],
        })
    }

    /// Gives a machine without power another address, preferably the former address of a moved machine.
    pub(super) fn move_machine(&mut self, machine: MachineId) {
        assert!(!self.machines[machine].is_up, "only a machine without power can move");
        let ip = match self.left_ips.pop_front() {
            Some(ip) => ip,
            None => {
                self.moves += 1;
                let [high, low] = self.moves.to_be_bytes();
                Ipv4Addr::new(10, 1, high, low)
            }
        };
        let it = &mut self.machines[machine];
        let former = std::mem::replace(&mut it.ip, ip);
        it.former_ip = Some(former);
        self.left_ips.push_back(former);
        self.counts.moves += 1;
        self.note(format_args!("{} moves from {former} to {ip}", self.machines[machine].name));
    }
}
