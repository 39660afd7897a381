//! The dead letters of a stored data directory: so many that their queue is stored with its changes.

use std::time::Duration;

use catga::Builder;
use catga::prelude::*;

const COUNT: u8 = 12;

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
}

#[service]
impl Post {
    #[subscriber(name = "post", each = "cluster", from = "now")]
    async fn deliver(&self, _event: &Posted) -> Result<(), Fault> {
        if self.is_closed { Err(Fault::invalid("the post is closed")) } else { Ok(()) }
    }
}

pub(crate) fn add(builder: Builder, is_writing: bool) -> Builder {
    builder.service(move |_| Post { is_closed: is_writing })
}

async fn wait_for_count(node: &Node, count: u8) {
    while node.dead_letters("post").await.expect("listed").len() != usize::from(count) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub(crate) async fn write(node: &Node) {
    for letter in 1..=COUNT {
        node.publish(Posted { letter }).await.expect("published");
        wait_for_count(node, letter).await;
    }
}

pub(crate) async fn expect_whole(node: &Node) {
    let letters = node.dead_letters("post").await.expect("listed");
    let streams: Vec<_> = letters.iter().map(|it| it.stream.to_string()).collect();
    assert_eq!(streams, Vec::from_iter((1..=COUNT).map(|it| format!("golden.letter/{it}"))));
    for letter in letters {
        node.retry_dead_letter("post", letter.position, letter.index).await.expect("recorded");
    }
    wait_for_count(node, 0).await;
}
