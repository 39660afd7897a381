//! Readers that hold nothing up, and get to events after these are forgotten.

use crate::agenda::fixture::*;
use crate::agenda::ledger::Op::*;
use crate::agenda::ledger::*;

/// The samples of the counter, without its name.
fn misses(node: &Node) -> Vec<String> {
    let text = node.metrics_text();
    let samples = text.lines().filter_map(|line| line.strip_prefix("catga_forgotten_misses_total"));
    let mut samples: Vec<_> = samples.map(str::to_owned).collect();
    samples.sort();
    samples
}

#[test]
fn a_live_reader_is_counted_only_if_it_has_missed_one_of_its_events() {
    run(1, async |host| {
        let app = app(&host).await;
        let node = app.node();
        change(node, 1, &[Create]).await.expect("created");
        let late = node.events().after(node.position());
        change(node, 1, &[Fill(2), End]).await.expect("ended");
        change(node, 2, &[Create]).await.expect("created");
        app.pass(3 * MINUTE).await;
        let first = async |events: catga::Events| {
            events.live().next().await.expect("an event").expect("readable").meta.version
        };
        assert_eq!(first(node.events().stream::<Purse>(&1_u32)).await, 4);
        assert_eq!(first(late.clone().of::<Lost>()).await, 4);
        assert_eq!(first(late.clone().stream::<Purse>(&2_u32)).await, 1);
        assert_eq!(misses(node), [""; 0]);
        assert_eq!(first(late.clone().stream::<Purse>(&1_u32)).await, 4);
        assert_eq!(first(late).await, 4);
        assert_eq!(misses(node), [r#"{kind="live",name=""} 2"#]);
    });
}

#[test]
fn a_saga_that_begins_to_wait_after_its_event_is_forgotten_is_counted() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep(HOUR).await;
            saga.next::<Filled>(&1_u32).await?;
            ok("got")
        });
        let app = TestApp::start_with(&host, function, with_ledger).await;
        app.begin().await;
        change(app.node(), 1, &[Create, Fill(1), BeginAgain]).await.expect("filled");
        app.pass(2 * HOUR).await;
        let misses = misses(app.node());
        assert!(matches!(&misses[..], [one] if one.starts_with(r#"{kind="saga""#)), "{misses:?}");
        app.assert_warns("may have missed").await;
    });
}

#[test]
fn subscribers_that_a_release_has_left_out_are_counted_when_they_return() {
    fn with_auditors(builder: catga::Builder) -> catga::Builder {
        with_ledger(builder).service(|_| Auditors::default())
    }
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        let mut restart = async |configure: fn(catga::Builder) -> catga::Builder, ops: &[Op]| {
            app.node().shutdown().await;
            app.configure = configure;
            app.restart().await;
            if !ops.is_empty() {
                change(app.node(), 1, ops).await.expect("changed");
            }
            app.pass(3 * MINUTE).await;
            misses(app.node())
        };
        assert_eq!(restart(with_auditors, &[Create, Fill(1)]).await, [""; 0]);
        assert_eq!(restart(with_ledger, &[Fill(1), End]).await, [""; 0]);
        assert_eq!(
            restart(with_auditors, &[]).await,
            [r#"{kind="subscriber",name="audit"} 1"#, r#"{kind="subscriber",name="display"} 1"#]
        );
        for name in ["audit", "display"] {
            let reasons = app.node().health().degraded.concat();
            assert!(reasons.contains(&format!("subscriber `{name}` has missed")), "{reasons}");
        }
    });
}
