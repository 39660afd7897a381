//! Backends whose peers behave as those of a former release, or refuse to take the leadership.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga::{
    Backend, Fault, MemberStatus, MembershipChange, MembershipError, NodeName, Parts, PeerCalls,
    PeerError, PeerRequests,
};
use catga_host::{BoxFuture, Connection, Host};

/// A backend, or its peers, with an [`Alteration`].
#[derive(Debug)]
pub struct Altered<T>(pub T, pub Alteration);

/// How the peers differ from the usual ones.
#[derive(Debug)]
pub enum Alteration {
    /// Treats the requests of balanced nodes as a release does that does not know them.
    FormerRelease,
    /// Fails the transfers of the leadership, as a leader does for a member whose disk is full.
    Refusing(Arc<Transfers>),
}

/// The transfers of the leadership under [`Alteration::Refusing`].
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
        match self.1 {
            Alteration::FormerRelease => self.0.serve(Arc::new(FormerHandler(handler))),
            Alteration::Refusing(_) => self.0.serve(handler),
        }
    }

    fn members(&self) -> Vec<MemberStatus> {
        self.0.members()
    }

    fn change(&self, change: MembershipChange) -> BoxFuture<'_, Result<(), MembershipError>> {
        if let Alteration::Refusing(transfers) = &self.1
            && transfers.are_refused.load(Ordering::Relaxed)
        {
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

#[derive(Debug)]
struct FormerHandler(Arc<dyn PeerRequests>);

impl PeerRequests for FormerHandler {
    fn handle(&self, from: &NodeName, request: Bytes) -> BoxFuture<'static, Bytes> {
        let mut request = request.to_vec();
        hide_newer_fields(&mut request);
        self.0.handle(from, request.into())
    }
}

/// Gives the fields of a protobuf request behind its sixth a number that no release knows.
fn hide_newer_fields(request: &mut [u8]) {
    const BATCH: u8 = 5;
    for_each_message(request, |key, body| match *key >> 3 {
        BATCH => for_each_message(body, |_, part| hide_newer_fields(part)),
        7.. => *key |= 15 << 3,
        _ => {}
    });
}

/// Visits the key and the bytes of each field that has a length. All others are varints.
fn for_each_message(mut bytes: &mut [u8], mut visit: impl FnMut(&mut u8, &mut [u8])) {
    while let Some((key, rest)) = bytes.split_first_mut() {
        let digits = rest.iter().position(|byte| byte & 0x80 == 0).expect("a varint") + 1;
        let (varint, rest) = rest.split_at_mut(digits);
        let value =
            varint.iter().rev().fold(0, |value, byte| value << 7 | usize::from(byte & 0x7f));
        let has_length = *key & 7 == 2;
        let (body, rest) = rest.split_at_mut(if has_length { value } else { 0 });
        if has_length {
            visit(key, body);
        }
        bytes = rest;
    }
}
