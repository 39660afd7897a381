//! A release must leave each stored key on its shard, however late the journal has got that key.

use std::sync::Arc;

use catga::applications::Sharded;
use catga::{DataDir, StartError, Unique};
use catga_testkit::VirtualHost;

use super::bank::{MemoryCalls, Shards, assert_refused, run};
use super::placement::{Counter, Deed, act, assert_reports, keyed, shard};
use catga::prelude::*;

/// Shard 0 has all keys except `moved`.
fn shards(count: usize, moved: &'static str) -> Shards {
    let names = ["first", "second", "third"].into_iter().take(count);
    let place = move |key: &str| Some(if key == moved { count - 1 } else { 0 });
    keyed(Shards::placed("club", names, place))
        .streams::<Counter>()
        .index(Unique::new("email"), Sharded::ByKey)
}

async fn start(host: &Arc<VirtualHost>, shards: Shards) -> Result<Node, StartError> {
    let builder = shard(&MemoryCalls::new(), &shards, 0).host(host.clone());
    Box::pin(builder.data_dir(DataDir::new("/data").segment_bytes(1 << 16)).start()).await
}

#[test]
fn an_appended_shard_takes_no_stored_key() {
    run(1, async |host| {
        let node = start(&host, shards(2, "")).await.expect("it starts");
        for number in 0..2500 {
            let key = format!("key-{number:04}");
            act(&node, &key, Deed::Count(key.clone())).await.expect("counted");
        }
        act(&node, "ann", Deed::Claim("ann".into(), 1)).await.expect("claimed");
        node.shutdown().await;

        for (moved, stream) in [
            ("key-1024", "`counter/key-1024`"),
            ("key-2048", "`counter/key-2048`"),
            ("key-2499", "`counter/key-2499`"),
            ("ann", "`catga.unique/email/ann`"),
        ] {
            assert_refused(start(&host, shards(3, moved)).await, stream);
        }

        // The same list, with a function that moves the only value of the index.
        let refused = start(&host, shards(2, "ann").strict()).await;
        assert_refused(refused, "a value of the index `email` that now belongs to another shard");
        let node = start(&host, shards(2, "ann")).await.expect("it is only reported");
        assert_reports(&node, &["now belongs to another shard"]);
        node.shutdown().await;

        let node = start(&host, shards(3, "unused")).await.expect("all stored keys stay");
        assert_reports(&node, &[]);
    });
}
