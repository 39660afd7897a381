//! The dead letters of a stored data directory: so many that their queue is stored with its changes, and with a range
//! of parked events.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, Limits};

const COUNT: u8 = 12;

/// The events behind the first dead letter.
pub(crate) const PARKED: usize = COUNT as usize - 1;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "golden.delivered", reply = usize)]
struct Delivered;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "golden.posted", stream = Letter, key = letter)]
struct Posted {
    letter: u8,
}

struct Letter;

impl catga::Stream for Letter {
    const CATEGORY: &'static str = "golden.letter";
}

struct Post {
    is_closed: bool,
    delivered: AtomicUsize,
}

#[service]
impl Post {
    async fn delivered(&self, _query: Delivered) -> Answer<usize> {
        Ok(self.delivered.load(Relaxed))
    }

    #[subscriber(name = "post", each = "cluster", from = "now")]
    async fn deliver(&self, _event: &Posted) -> Result<(), Fault> {
        self.delivered.fetch_add(1, Relaxed);
        if self.is_closed { Err(Fault::invalid("the post is closed")) } else { Ok(()) }
    }
}

pub(crate) fn add(builder: Builder, is_writing: bool) -> Builder {
    let mut limits = Limits::default();
    limits.parked = 2;
    builder.limits(limits).service(move |_| Post { is_closed: is_writing, delivered: 0.into() })
}

async fn wait_for_count(node: &Node, count: u8) {
    while node.letters().with_source("post").all().await.expect("listed").len()
        != usize::from(count)
    {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub(crate) async fn write(node: &Node) {
    for letter in 1..=COUNT {
        if letter > 1 {
            node.publish(Posted { letter: 1 }).await.expect("published");
        }
        node.publish(Posted { letter }).await.expect("published");
        wait_for_count(node, letter).await;
    }
}

pub(crate) async fn expect_whole(node: &Node, parked: usize) {
    let letters = node.letters().with_source("post").all().await.expect("listed");
    let streams: Vec<_> =
        letters.iter().flat_map(|it| &it.stream).map(|it| it.to_string()).collect();
    assert_eq!(streams, Vec::from_iter((1..=COUNT).map(|it| format!("golden.letter/{it}"))));
    assert_eq!(letters[0].waiting, parked);
    for letter in letters {
        node.letters().retry(&letter.id).await.expect("recorded");
    }
    wait_for_count(node, 0).await;
    let is_empty = || node.subscribers().iter().all(|it| it.parked == 0);
    catga_testkit::Wait::secs(60).until("none is parked", is_empty).await;
    assert_eq!(node.ask(Delivered).await, Ok(usize::from(COUNT) + parked));
}
