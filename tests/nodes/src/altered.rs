//! A backend whose peers refuse to take the leadership.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga::Fault;
use catga::admin::{MembershipChange, MembershipError};
use catga::backend::{Backend, Parts, PeerCalls, PeerError, PeerRequests};
use catga::status::{MemberStatus, NodeName};
use catga_host::{BoxFuture, Connection, Host};

/// A backend, or its peers, that can fail the transfers of the leadership, as a leader does for a member whose disk is
/// full.
#[derive(Debug)]
pub struct Altered<T>(pub T, pub Arc<Transfers>);

/// The transfers of the leadership of an [`Altered`] backend.
#[derive(Debug, Default)]
pub struct Transfers {
    /// Transfers fail while this is true.
    pub are_refused: AtomicBool,
    /// How many transfers have failed.
    pub refused: AtomicU32,
}

impl<B: Backend> Backend for Altered<B> {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let parts = self.0.open(host, node).await?;
        let peers = parts.peers.clone().expect("it has peers");
        Ok(parts.with_peers(Arc::new(Altered(peers, self.1))))
    }
}

impl PeerCalls for Altered<Arc<dyn PeerCalls>> {
    fn call(
        &self,
        to: &NodeName,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        self.0.call(to, request, within)
    }

    fn serve(&self, handler: Arc<dyn PeerRequests>) {
        self.0.serve(handler);
    }

    fn members(&self) -> Vec<MemberStatus> {
        self.0.members()
    }

    fn change(&self, change: MembershipChange) -> BoxFuture<'_, Result<(), MembershipError>> {
        let transfers = &self.1;
        if transfers.are_refused.load(Ordering::Relaxed) {
            transfers.refused.fetch_add(1, Ordering::Relaxed);
            return Box::pin(async {
                Err(MembershipError::Refused("its disk is full".to_owned()))
            });
        }
        self.0.change(change)
    }

    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()> {
        self.0.accept(connection)
    }

    fn hand_over(&self) -> BoxFuture<'_, ()> {
        self.0.hand_over()
    }
}
