//! A node reopens its session if that of an earlier start replaces it.

use std::time::Duration;

use catga::prelude::*;
use catga::{Failure, FaultCode};
use catga_engine::{Directive, ENGINE_VERSION, Effect, Entry};
use catga_host::Host;
use catga_vocabulary::{AttemptId, MessageId, SessionId};

use catga_tests::shop::{CountOrders, CreateOrder, OrderCreated, OrderId, shop};
use catga_tests::{NAMES, TestCluster};

/// Returns the entry of a dead start of `node` that opens a session.
fn late_opening(node: usize, nonce: u64) -> Entry {
    let id = MessageId::new(SessionId::default(), nonce);
    let mut effect = Effect::new(id, AttemptId { message: id, term: 0, sequence: 0 });
    effect.directive = Some(Directive::OpenSession { node: NAMES[node].to_owned(), nonce });
    Entry { engine: ENGINE_VERSION, effects: vec![effect], ..Entry::default() }
}

fn is_expired<R>(answer: &Answer<R, impl Sized>) -> bool {
    matches!(answer, Err(Failure::Fault(fault)) if fault.code() == FaultCode::Expired)
}

#[test]
fn node_reopens_its_session_after_a_late_entry_of_a_dead_start() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let nodes = cluster.start_all(|_| shop()).await;
        for (node, nonce) in [(0, 77), (1, 78), (1, 79)] {
            let order = CreateOrder::for_customer("ada");
            nodes[node].send(order.clone()).await.expect("created");
            cluster.log().commit(late_opening(node, nonce).encode());
            let answer = nodes[node].send(order.clone()).await;
            assert!(is_expired(&answer), "its session is closed, and it cannot know: {answer:?}");
            host.sleep(Duration::from_millis(1)).await;
            nodes[node].send(order).await.expect("created in another session");
        }
        let counted = nodes[2].ask(CountOrders { customer: "ada".to_owned() });
        assert_eq!(counted.level(catga::read_models::ReadLevel::Linearizable).await, Ok(6));
    });
}

#[test]
fn published_event_reopens_a_closed_session() {
    catga_testkit::run(2, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let nodes = cluster.start_all(|_| shop()).await;
        cluster.log().commit(late_opening(1, 77).encode());
        let event =
            || OrderCreated { id: OrderId::from(Uuid::from_u128(9)), customer: "ada".to_owned() };
        let published = nodes[1].publish(event()).await;
        assert_eq!(published.map_err(|fault| fault.code()), Err(FaultCode::Expired));
        host.sleep(Duration::from_millis(1)).await;
        nodes[1].publish(event()).await.expect("published in another session");
    });
}
