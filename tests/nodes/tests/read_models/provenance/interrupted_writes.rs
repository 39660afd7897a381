//! A checkpoint and its proof are two files, and a crash may come between them.

use catga_testkit::{VirtualHost, disk};

use super::*;

#[derive(Default, Serialize, Deserialize)]
struct Coins(u64);

#[projection(name = "coins")]
impl Coins {
    fn filled(&mut self, _event: &Filled) {
        self.0 += 1;
    }
}

/// The projection of a release that leaves [`Coins`] out.
#[derive(Default, Serialize, Deserialize)]
struct Other(u64);

#[projection(name = "other", needs_forgotten = false)]
impl Other {
    fn lost(&mut self, _event: &Lost) {
        self.0 += 1;
    }
}

/// Runs [`Coins`], and interrupts the `nth` replacement of one of its files.
async fn interrupt(host: &Arc<VirtualHost>, nth: u64, ops: &[Op]) -> Vec<&'static str> {
    let rename = disk::Fault::of(disk::Call::Rename).nth(nth);
    host.disk().fail(rename.on(|path| path.to_string_lossy().contains("coins")));
    let (_, findings) = release::<Coins>(host, ops, |it| it.0).await;
    host.disk().heal();
    findings
}

#[test]
fn a_first_checkpoint_is_never_stored_without_its_proof() {
    for nth in 1..=3 {
        run(1, async |host| {
            interrupt(&host, nth, &[Create, Fill(3)]).await;
            let has = |file| host.disk().contents(format!("/data/views/{file}")).is_ok();
            assert_eq!((has("coins.view"), has("coins.view-proof")), (nth == 3, nth >= 2));
        });
    }
}

#[test]
fn a_checkpoint_that_lacks_events_is_never_stored_before_a_proof_that_says_so() {
    for nth in 1..=4 {
        run(1, async |host| {
            release::<Coins>(&host, &[Create, Fill(3)], |it| it.0).await;
            release::<Other>(&host, &[Fill(1), BeginAgain, Fill(2)], |it| it.0).await;
            assert_eq!(interrupt(&host, nth, &[]).await, ["view-incomplete"]);
            let restarted = release::<Coins>(&host, &[], |it| it.0).await;
            assert_eq!(restarted, (5, vec!["view-incomplete"]), "rename {nth}");
        });
    }
}

#[test]
fn a_checkpoint_keeps_its_proof_until_another_version_has_replaced_it() {
    #[derive(Default, Serialize, Deserialize)]
    struct NextCoins(u64);

    #[projection(name = "coins", version = 2, needs_forgotten = false)]
    impl NextCoins {
        fn filled(&mut self, _event: &Filled) {
            self.0 += 1;
        }
    }

    for (nth, is_replaced) in [(2, false), (3, true)] {
        run(1, async |host| {
            release::<Coins>(&host, &[Create, Fill(3), BeginAgain, Fill(2)], |it| it.0).await;
            let rename = disk::Fault::of(disk::Call::Rename).nth(nth);
            host.disk().fail(rename.on(|path| path.to_string_lossy().contains("coins")));
            release::<NextCoins>(&host, &[], |it| it.0).await;
            host.disk().heal();
            if is_replaced {
                assert_eq!(release::<NextCoins>(&host, &[], |it| it.0).await, (2, vec![]));
            } else {
                assert_eq!(release::<Coins>(&host, &[], |it| it.0).await, (5, vec![]));
            }
        });
    }
}

#[test]
fn a_checkpoint_whose_sync_has_failed_lets_no_event_be_forgotten() {
    run(1, async |host| {
        release::<Coins>(&host, &[Create, Fill(3)], |it| it.0).await;
        let start = async || {
            let builder = Catga::builder().host(host.clone()).data_dir("/data").service(|n| {
                n.projection::<Coins>();
                Ledger::default()
            });
            builder.start().await.expect("it starts")
        };
        let node = start().await;
        host.disk()
            .fail(disk::Fault::of(disk::Call::SyncDir).every().on(|it| it.ends_with("views")));
        change(&node, 1, &[Fill(1), BeginAgain, Fill(2)]).await.expect("changed");
        host.sleep(2 * MINUTE).await;
        host.crash().await;
        host.disk().heal();

        let _node = start().await;
        host.sleep(5 * MINUTE).await;
        host.power_cut().await;
        assert_eq!(release::<Coins>(&host, &[], |it| it.0).await, (6, vec![]));
    });
}
