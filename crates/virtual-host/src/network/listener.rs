use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};

use catga_host::{Accept, BoxFuture, Connection};

use super::connection::{Side, Socket};
use super::machine::MachineId;
use super::sim_network::SimNetwork;
use super::state::{NetworkState, ended};
use super::stream::SimStream;

/// A port on which a process listens.
pub(super) struct SimListener {
    pub(super) network: SimNetwork,
    pub(super) machine: MachineId,
    /// The requested address with the actual port.
    pub(super) address: SocketAddr,
    pub(super) id: u64,
}

impl Accept for SimListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        Box::pin(async move {
            let call =
                AcceptCall { listener: self, number: self.network.with(NetworkState::next_id) };
            let accepted = poll_fn(|cx| self.network.with(|net| call.poll(net, cx)));
            let (socket, peer) = accepted.await?;
            let network = self.network.clone();
            Ok((Connection::new(SimStream { network, socket }), peer))
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        let machine = self.machine;
        let port = self.address.port();
        self.network.with(|net| net.stop_listening(machine, port, self.id));
    }
}

/// A running call of `accept`.
struct AcceptCall<'a> {
    listener: &'a SimListener,
    number: u64,
}

impl AcceptCall<'_> {
    fn poll(
        &self,
        net: &mut NetworkState,
        cx: &Context<'_>,
    ) -> Poll<io::Result<(Socket, SocketAddr)>> {
        let SimListener { machine, address, id, .. } = self.listener;
        let listening = net.machines[*machine].listeners.get_mut(&address.port());
        let Some(listening) = listening.filter(|listening| listening.id == *id) else {
            return Poll::Ready(Err(ended()));
        };
        let Some(connection) = listening.backlog.pop_front() else {
            listening.waiting.insert(self.number, cx.waker().clone());
            return Poll::Pending;
        };
        let Some(open) = net.connections.get(&connection) else {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        };
        let caller = open.end(Side::Caller);
        let peer = net.machines[caller.machine].address(caller.port);
        Poll::Ready(Ok((Socket { connection, side: Side::Listener }, peer)))
    }
}

impl Drop for AcceptCall<'_> {
    fn drop(&mut self) {
        let SimListener { machine, address, id, .. } = self.listener;
        self.listener.network.with(|net| {
            let listening = net.machines[*machine].listeners.get_mut(&address.port());
            if let Some(listening) = listening.filter(|listening| listening.id == *id) {
                net.wakes.extend(listening.waiting.remove(&self.number));
            }
        });
    }
}
