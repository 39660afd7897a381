//! A deployment runs with the address of other brokers for a while, whose topic has the same name.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga::bridges::{Inbox, MemoryTopic};
use catga_broker::{Bookmark, Entries, Reading, Readings, Source, Topic, Unavailable};
use catga_host::{BoxFuture, Host};
use catga_tests::ledger::*;
use futures_util::{StreamExt, stream};

use crate::subscribers::bridges::renames::{booking, copy_of, run, start_in, topic_of};

#[test]
fn no_choice_repeats_a_message_once_the_address_is_right_again() {
    for wrong in [&[][..], &[7], &[7, 8], &[6, 7, 8, 9]] {
        for (is_retried, is_early) in [(false, false), (false, true), (true, false), (true, true)] {
            catga_testkit::run(1, async |host| {
                run(&host, booking(IN, &[1, 2, 3])).await.shutdown().await;
                for (topic, settles) in [(wrong, is_early), (&[1, 2, 3, 4], !is_early)] {
                    let node = run(&host, booking(IN, topic)).await;
                    if settles {
                        let letter = &wait_until_letters(&node, IN, 1).await[0];
                        match is_retried {
                            true => retry(&node, letter).await,
                            false => discard(&node, letter).await,
                        }
                        host.sleep(Duration::from_secs(30)).await;
                    }
                    node.shutdown().await;
                }
                let node = run(&host, booking(IN, &[1, 2, 3, 4, 5])).await;
                if is_early && wrong.len() > 3 {
                    // It has read further in the wrong topic, so this one may be a copy of that.
                    retry(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
                    host.sleep(Duration::from_secs(30)).await;
                }
                let skipped = if is_retried { 0 } else { wrong.len().min(3) };
                let taken = if is_early { &wrong[skipped..] } else { &[] };
                let case = format!("{wrong:?}, retried: {is_retried}, early: {is_early}");
                assert_eq!(numbers(&node).await, [&[1, 2, 3], taken, &[4, 5]].concat(), "{case}");
                assert_eq!(node.health().degraded, [""; 0], "{case}");
            });
        }
    }
}

#[test]
fn a_second_stop_at_wrong_brokers_keeps_the_first_bookmark() {
    catga_testkit::run(3, async |host| {
        run(&host, booking(IN, &[1, 2, 3])).await.shutdown().await;
        for topic in [&[6, 7, 8, 9][..], &[5], &[1, 2, 3, 4], &[6, 7, 8, 9, 10]] {
            let node = run(&host, booking(IN, topic)).await;
            host.sleep(Duration::from_secs(30)).await;
            if node.health().degraded.iter().any(|finding| finding.contains(IN)) {
                retry(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
                host.sleep(Duration::from_secs(30)).await;
            }
            node.shutdown().await;
        }
        let node = run(&host, booking(IN, &[6, 7, 8, 9, 10])).await;
        assert_eq!(numbers(&node).await, [1, 2, 3, 6, 7, 8, 9, 5, 4, 10]);
    });
}

/// A topic whose messages before an offset are removed.
#[derive(Debug)]
struct Trimmed(MemoryTopic, u64);

impl fmt::Display for Trimmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Topic for Trimmed {
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<String>, Unavailable>> {
        self.0.partitions()
    }

    fn read<'a>(&'a self, name: &'a str, from: u64) -> BoxFuture<'a, Result<Entries, Unavailable>> {
        self.0.read(name, from.max(self.1))
    }

    fn resume<'a>(
        &'a self,
        name: &'a str,
        from: Bookmark,
    ) -> BoxFuture<'a, Result<Readings, Unavailable>> {
        if from.offset >= self.1 {
            return self.0.resume(name, from);
        }
        Box::pin(async move {
            let rest = self.0.resume(name, Bookmark { offset: self.1, proof: 0 }).await?;
            Ok(stream::iter([Ok(Reading::Removed(self.1))]).chain(rest).boxed())
        })
    }
}

#[test]
fn a_wrong_topic_that_begins_beyond_the_bookmark_repeats_nothing() {
    catga_testkit::run(4, async |host| {
        run(&host, booking(IN, &[1, 2])).await.shutdown().await;
        let wrong = Source::Topic(Arc::new(Trimmed(topic_of("commands", &[5, 6, 7, 8, 9]), 4)));
        let node = run(&host, ledger().take(Inbox::new(IN, wrong).command::<Book>())).await;
        discard(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
        node.shutdown().await;
        let node = run(&host, booking(IN, &[1, 2, 3])).await;
        retry(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
        host.sleep(Duration::from_secs(30)).await;
        assert_eq!(numbers(&node).await, [1, 2, 9, 3]);
    });
}

#[test]
fn a_new_topic_is_read_whole_although_it_has_grown_past_the_former_offset() {
    catga_testkit::run(2, async |host| {
        run(&host, booking(IN, &[1, 2])).await.shutdown().await;
        run(&host, booking(IN, &[])).await.shutdown().await;
        let node = run(&host, booking(IN, &[3, 4, 5])).await;
        retry(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
        assert_eq!(wait_until_counted(&node, 5).await, [1, 2, 3, 4, 5]);
    });
}

/// `GOLDEN_FORMER=DIR` writes the directory: a partition is halted, and has its bookmark from before.
#[tokio::test]
async fn stored_partition_knows_its_former_bookmark() {
    if let Some(dir) = std::env::var_os("GOLDEN_FORMER") {
        let node = start_in(dir.as_ref(), booking(IN, &[1, 2])).await;
        wait_until_counted(&node, 2).await;
        node.shutdown().await;
        let node = start_in(dir.as_ref(), booking(IN, &[])).await;
        wait_until_letters(&node, IN, 1).await;
        node.shutdown().await;
        return;
    }
    let dir = copy_of("bridges-former");
    let node = start_in(dir.path(), booking(IN, &[1, 2, 3])).await;
    retry(&node, &wait_until_letters(&node, IN, 1).await[0]).await;
    assert_eq!(wait_until_counted(&node, 3).await, [1, 2, 3]);
    node.shutdown().await;
}
