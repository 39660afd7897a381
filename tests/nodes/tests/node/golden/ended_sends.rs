//! Opens `tests/golden/ended-sends`. It has a kept status for each end of a send, failure events that their subscriber
//! has not read, and a waiting send that a failure event has caused.
//!
//! `GOLDEN_ENDED_SENDS=DIR` writes such a directory.

use std::path::Path;

use catga::failures::SendFailed;
use catga::prelude::*;
use catga::{Builder, DataDir, SendState};
use catga_host::Host;
use catga_testkit::run;
use catga_tests::invoices::*;
use catga_tests::office::{HOUR, MINUTE, Refused, SECOND};
use catga_tests::{load_disk, save_disk};

struct Repeats;

#[service]
impl Repeats {
    #[subscriber(name = "repeat", each = "cluster", from = "now")]
    async fn repeat(&self, _failed: &SendFailed, tx: &mut Tx) -> Result<(), Fault> {
        tx.send(mail(REJECTED)).named(&("again", 6)).after(30 * MINUTE);
        Ok(())
    }
}

async fn start(builder: Builder) -> Node {
    let data = DataDir::new("/data").segment_bytes(4096);
    builder.separate_tenants().name("golden").data_dir(data).start().await.expect("it starts")
}

fn write(golden: &Path) {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = start(server.builder().service(|_| Marks).service(|_| Repeats)).await;
        server.send(&node, 1, |send| send.keep_status(HOUR)).await;
        server.send(&node, REJECTED, |send| send.keep_status(HOUR)).await;
        host.sleep(10 * SECOND).await;
        node.shutdown().await;

        // This release lacks the subscribers, so its failure events stay unread.
        let server = MailServer::down(&host);
        let node = start(server.builder()).await;
        server.send(&node, 2, |send| send.retry(THREE_TIMES).keep_status(HOUR)).await;
        server.send(&node, 3, |send| send.after(HOUR).keep_status(HOUR)).await;
        let expiring = server.transact(&node, |tx| {
            let send = tx.send(mail(4)).named(&("mail", 4));
            send.retry(THREE_TIMES).expires_after(3 * SECOND).keep_status(HOUR);
        });
        expiring.await.expect("sent");
        let saga = server.transact(&node, |tx| {
            tx.send(Dun {}).named(&("dun", 5)).keep_status(HOUR);
        });
        saga.await.expect("sent");
        host.sleep(30 * SECOND).await;
        node.letters().discard("send:mail/2%@acme").await.expect("discarded");
        server.transact(&node, |tx| tx.unsend(&("mail", 3))).await.expect("removed");
        host.sleep(30 * SECOND).await;
        node.shutdown().await;
        save_disk(&host, golden);
    });
}

#[test]
fn stored_statuses_are_kept_for_their_time_and_each_failure_is_marked_once() {
    if let Some(dir) = std::env::var_os("GOLDEN_ENDED_SENDS") {
        write(dir.as_ref());
    }
    run(2, async |host| {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/ended-sends");
        load_disk(&host, &golden).await;
        host.step_wall(10 * MINUTE);
        let server = MailServer::up(&host);
        let node = start(server.builder().service(|_| Marks)).await;
        host.sleep(45 * MINUTE).await;

        let statuses = [
            (1, SendState::Done("receipt 1".to_owned())),
            (2, SendState::Dead),
            (3, SendState::Cancelled),
            (4, SendState::Expired),
            (REJECTED, SendState::Rejected(Refused::Always)),
        ];
        for (invoice, status) in &statuses {
            assert_eq!(state(&node, *invoice).await.as_ref(), Some(status), "{invoice}");
        }
        assert_eq!(state_of::<Dun>(&node, ("dun", 5)).await, Some(SendState::SagaBegun));

        // The waiting send is rejected too. It gets no mark, because a failure event has caused it.
        assert_eq!(server.invoices(), [REJECTED]);
        let expected = [
            "2: invoice.mail dead after 3",
            "400: invoice.mail rejected after 1",
            "4: invoice.mail expired after 2",
        ];
        assert_eq!(marks(&node).await, expected);

        host.sleep(10 * MINUTE).await;
        for (invoice, _) in statuses {
            assert_eq!(state(&node, invoice).await, None, "{invoice}");
        }
    });
}
