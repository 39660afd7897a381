//! Makes a node treat the requests of balanced nodes as a release does that does not know them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga::{
    Backend, Fault, MemberStatus, MembershipChange, MembershipError, NodeName, Parts, PeerCalls,
    PeerError, PeerRequests,
};
use catga_host::{BoxFuture, Connection, Host};

#[derive(Debug)]
pub(crate) struct FormerRelease<T>(pub(crate) T);

impl<B: Backend> Backend for FormerRelease<B> {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let parts = self.0.open(host, node).await?;
        let peers = parts.peers.clone().expect("it has peers");
        Ok(parts.with_peers(Arc::new(FormerRelease(peers))))
    }
}

impl PeerCalls for FormerRelease<Arc<dyn PeerCalls>> {
    fn call(
        &self,
        to: &NodeName,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        self.0.call(to, request, within)
    }

    fn serve(&self, handler: Arc<dyn PeerRequests>) {
        self.0.serve(Arc::new(FormerRelease(handler)));
    }

    fn members(&self) -> Vec<MemberStatus> {
        self.0.members()
    }

    fn change(&self, change: MembershipChange) -> BoxFuture<'_, Result<(), MembershipError>> {
        self.0.change(change)
    }

    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()> {
        self.0.accept(connection)
    }

    fn hand_over(&self) -> BoxFuture<'_, ()> {
        self.0.hand_over()
    }
}

impl PeerRequests for FormerRelease<Arc<dyn PeerRequests>> {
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
