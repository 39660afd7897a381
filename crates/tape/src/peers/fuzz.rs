use std::sync::Arc;

use bytes::Bytes;
use catga_fuzz::Choices;
use catga_host::Host;
use catga_journal::Log;
use catga_journal::conformance::Recorder;
use catga_vocabulary::NodeName;

use super::wire::{self, PeerRequest, PeerResponse, PeerStatus, SnapshotRead};
use crate::simulated::Server;
use crate::{Options, Store, TapeLog};

fn request(choices: &mut Choices<'_>, incarnation: u64) -> Bytes {
    let body = match choices.below(3) {
        0 => wire::encode(&PeerStatus {
            incarnation: Some(incarnation),
            phase: choices.below(6) as i32,
            applied_place: choices.number(),
            announcement_number: choices.number(),
            announcement: choices.flip().then(|| choices.bytes(20).to_vec().into()),
            ..PeerStatus::default()
        }),
        1 => {
            let id = choices.below(3) as u64;
            let piece = choices.flip().then_some(0);
            wire::encode(&SnapshotRead { id, piece, offset: choices.number() })
        }
        _ => choices.bytes(40).to_vec().into(),
    };
    let request = PeerRequest {
        name: choices.text(5),
        instance: choices.below(2) as u64,
        incarnation: Some(incarnation),
        place: choices.number(),
        topic: choices.below(12) as i32,
        id: choices.below(2) as u64,
        offset: if choices.flip() { choices.number() } else { 0 },
        has_more: choices.below(4) == 3,
        body,
    };
    let mut bytes = wire::encode(&request).to_vec();
    if choices.flip() {
        choices.change(&mut bytes);
    }
    bytes.into()
}

async fn incarnation(store: &dyn Store) -> u64 {
    let pointer = store.pointer().await.expect("a store").expect("a journal");
    crate::format::genesis::PointerValue::decode(&pointer.value).expect("ours").genesis.incarnation
}

#[test]
fn node_answers_any_request_and_goes_on() {
    catga_fuzz::target!(200, 512, |input: &[u8]| {
        catga_virtual_host::run(1, async |host| {
            let host = host as Arc<dyn Host>;
            let (server, name) = (Server::new(Arc::clone(&host), 1), NodeName::new("node1"));
            let (store, courier) = server.connect(&host, name.clone());
            let (address, options) = (courier.address().clone(), Options::new("shop", name));
            let within = 2 * options.timing.answer_timeout;
            let applier = Box::new(Recorder::default().applier(0));
            let log = TapeLog::open(Arc::clone(&host), store, courier, options, applier);
            let log = log.await.expect("a log");
            let (store, peer) = server.connect(&host, NodeName::new("node2"));
            let (mut choices, incarnation) = (Choices::new(input), incarnation(&*store).await);
            for _ in 0..8 {
                let response =
                    peer.call(&address, request(&mut choices, incarnation), within).await;
                wire::decode::<PeerResponse>(response.expect("a response")).expect("a valid one");
            }
            log.read_index().await.expect("the node leads");
        });
    });
}
