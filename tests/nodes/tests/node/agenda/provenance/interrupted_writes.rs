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
