//! The network as one host sees it: it listens, connects and resolves names as the current process of its machine.

mod power;

use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use catga_host::{Connection, Listener};

use super::listener::SimListener;
use super::machine::MachineId;
use super::sim_network::SimNetwork;
use super::state::{NetworkState, ended};
use super::stream::SimStream;

/// The connection of a host to its network.
pub(crate) struct NetworkInterface {
    network: SimNetwork,
    machine: MachineId,
    owner: u64,
    name: String,
}

/// Identifies a process of a machine.
#[derive(Clone, Copy)]
struct ProcessId {
    machine: MachineId,
    owner: u64,
    generation: u64,
}

impl NetworkInterface {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn listen(
        &self,
        mut address: SocketAddr,
    ) -> impl Future<Output = io::Result<Listener>> + Send + use<> {
        let network = self.network.clone();
        let process = self.process();
        async move {
            let (port, id) = network.with(|net| {
                process.check(net)?;
                let id = net.next_id();
                let port = net.machines[process.machine].listen(address.port(), id)?;
                io::Result::Ok((port, id))
            })?;
            address.set_port(port);
            Ok(Listener::new(SimListener { network, machine: process.machine, address, id }))
        }
    }

    pub(crate) fn connect(
        &self,
        address: &str,
    ) -> impl Future<Output = io::Result<Connection>> + Send + use<> {
        let network = self.network.clone();
        let process = self.process();
        let address = address.to_owned();
        async move {
            let mut refused = None;
            // In order, as the standard library does.
            for address in look_up(&network, process, &address).await? {
                match connect(&network, process, address).await {
                    Ok(connection) => return Ok(connection),
                    Err(error) => refused = Some(error),
                }
            }
            Err(refused.unwrap_or_else(ended))
        }
    }

    pub(crate) fn resolve(
        &self,
        address: &str,
    ) -> impl Future<Output = io::Result<Vec<String>>> + Send + use<> {
        let network = self.network.clone();
        let process = self.process();
        let address = address.to_owned();
        async move {
            let found = look_up(&network, process, &address).await?;
            Ok(found.iter().map(SocketAddr::to_string).collect())
        }
    }

    fn process(&self) -> ProcessId {
        let generation = self.network.with(|net| net.machines[self.machine].generation);
        ProcessId { machine: self.machine, owner: self.owner, generation }
    }
}

impl ProcessId {
    fn check(&self, net: &NetworkState) -> io::Result<()> {
        let machine = &net.machines[self.machine];
        if machine.owner == self.owner && machine.generation == self.generation && machine.is_up {
            Ok(())
        } else {
            Err(ended())
        }
    }
}

async fn look_up(
    network: &SimNetwork,
    process: ProcessId,
    address: &str,
) -> io::Result<Vec<SocketAddr>> {
    let parts = address.rsplit_once(':').map(|(name, port)| (name, port.parse::<u16>()));
    let Some((name, Ok(port))) = parts else {
        let what = format!("`{address}` is not an address such as node1:5001");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, what));
    };
    let local = (name == "localhost").then_some(Ipv4Addr::LOCALHOST.into());
    if let Some(ip) = name.trim_matches(['[', ']']).parse().ok().or(local) {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let service = network.with(|net| net.name_service);
    if !service.delay().is_zero() {
        tokio::time::sleep(service.delay()).await;
    }
    let found = network.with(|net| {
        process.check(net)?;
        let found = service.look_up(&net.machines, name);
        net.counts.lookups += 1;
        net.counts.failed_lookups += u64::from(found.is_err());
        found
    })?;
    Ok(found.into_iter().map(|ip| (ip, port).into()).collect())
}

async fn connect(
    network: &SimNetwork,
    process: ProcessId,
    address: SocketAddr,
) -> io::Result<Connection> {
    let number = network.with(|net| {
        process.check(net)?;
        net.begin_attempt(process.machine, address)
    })?;
    let Some(number) = number else { return std::future::pending().await };
    let guard = AttemptGuard { network, number };
    let done = poll_fn(|cx| guard.network.with(|net| net.poll_attempt(number, cx)));
    let socket = done.await?;
    Ok(Connection::new(SimStream { network: network.clone(), socket }))
}

/// Abandons an attempt that is dropped before it is done.
struct AttemptGuard<'a> {
    network: &'a SimNetwork,
    number: u64,
}

impl Drop for AttemptGuard<'_> {
    fn drop(&mut self) {
        self.network.with(|net| net.abandon_attempt(self.number));
    }
}
