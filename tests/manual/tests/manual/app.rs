//! The running shards of a program, as a test uses them.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use catga::aggregates::StreamKey;
pub(crate) use catga::applications::{Sharded, Shards};
use catga::axum::Router;
use catga::axum::body::{Body, to_bytes};
use catga::axum::http::request;
use catga::bridges::MemoryBroker;
use catga::{Event, Node, Query, RootKeys};
use catga_testkit::{TestShards, VirtualHost};
use tower::ServiceExt;

thread_local! {
    /// The lines that the program has printed, and that no test has read yet.
    static PRINTED: RefCell<Vec<String>> = RefCell::default();
}

pub(crate) struct App {
    pub(crate) host: Arc<VirtualHost>,
    pub(crate) list: Shards,
    pub(crate) shards: TestShards,
    pub(crate) broker: MemoryBroker,
    /// The number of calls of [`node`](Self::node).
    pub(crate) turn: Cell<usize>,
    pub(crate) has_asked_all: Cell<bool>,
}

impl App {
    pub(crate) fn count(&self) -> usize {
        self.list.applications().len()
    }

    /// The node of each shard in turn, as behind a load balancer.
    pub(crate) fn node(&self) -> &Node {
        let turn = self.turn.replace(self.turn.get() + 1);
        self.shards.node(turn % self.count())
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        (0..self.count()).map(|number| self.shards.node(number))
    }

    /// The node of the shard that has `key`.
    pub(crate) fn node_of(&self, key: &(impl StreamKey + ?Sized)) -> &Node {
        self.shards.node(self.list.number_of(key).unwrap())
    }

    /// The nodes of the shards that lack `key`.
    pub(crate) fn nodes_without(&self, key: &(impl StreamKey + ?Sized)) -> Vec<&Node> {
        let numbers = (0..self.count()).filter(|number| Some(*number) != self.list.number_of(key));
        numbers.map(|number| self.shards.node(number)).collect()
    }

    /// The reply of each shard.
    pub(crate) async fn ask_all<M: Query + Clone>(&self, query: M) -> Vec<M::Reply> {
        self.has_asked_all.set(true);
        let import = self.node().import(self.list.name());
        let all = import.ask_all(query, Duration::from_secs(5)).await.unwrap();
        all.replies.into_iter().map(|(_shard, reply)| reply).collect()
    }

    /// The events of the type `E` in all shards.
    pub(crate) async fn recorded<E: Event>(&self) -> Vec<E> {
        let mut recorded = Vec::new();
        for node in self.nodes() {
            let page = node.events().of::<E>().page(1000).await.unwrap();
            recorded.extend(page.events.iter().map(|event| event.decode::<E>().unwrap()));
        }
        recorded
    }

    pub(crate) async fn pass_seconds(&self, seconds: u64) {
        self.host.advance(Duration::from_secs(seconds)).await;
    }
}

pub(crate) fn print(line: String) {
    PRINTED.with_borrow_mut(|lines| lines.push(line));
}

/// Takes all printed lines, and returns those that begin with `start`.
pub(crate) fn printed(start: &str) -> Vec<String> {
    sorted(PRINTED.take().into_iter().filter(|line| line.starts_with(start)))
}

pub(crate) fn sorted<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items = Vec::from_iter(items);
    items.sort();
    items
}

/// The same keys for all shards, in place of the random ones of a page.
pub(crate) fn shared_root_keys() -> RootKeys {
    RootKeys::parse(&"5a".repeat(32)).unwrap()
}

/// Returns the status and the body of the response.
pub(crate) async fn respond(
    router: Router,
    request: request::Builder,
    json: &str,
) -> (u16, String) {
    let request = request.header("content-type", "application/json");
    let response =
        router.oneshot(request.body(Body::from(json.to_owned())).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}
