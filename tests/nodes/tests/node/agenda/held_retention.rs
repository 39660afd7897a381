//! Retention waits while the jobs of a restored backup are held.

use crate::agenda::fixture::*;
use crate::agenda::ledger::Op::*;
use crate::agenda::ledger::{Filled, app_on_disk, change, versions};

#[test]
fn an_ended_saga_keeps_its_steps_while_jobs_are_held() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        app.configure = |builder| {
            let mut limits = catga::Limits::default();
            limits.ended_sagas = MINUTE;
            builder.limits(limits)
        };
        app.release(function!(|saga, _, _| saga.send(tell("a")).await)).await;
        app.answer().await.expect("a reply");
        app.transact(|tx| _ = tx.send(tell("b")).after(HOUR)).await.expect("sent");
        app.node().backup("/backups").await.expect("a backup");
        app.restore().await;
        app.pass(4 * MINUTE).await;
        assert_eq!(app.reach(SagaState::Ended).await.steps.len(), 1);
        app.node().resume_restored().await.expect("resumed");
        app.pass(4 * MINUTE).await;
        assert_eq!(app.reach(SagaState::Ended).await.steps.len(), 0);
    });
}

#[test]
fn the_time_of_a_hold_does_not_count_for_an_ended_stream() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep(2 * SECOND).await;
            saga.sleep(5 * SECOND).await;
            saga.next::<Filled>(&1_u32).await?;
            ok("got")
        });
        let mut app = app_on_disk(&host).await;
        app.configure = |builder| {
            let mut limits = catga::Limits::default();
            limits.forget_interval = SECOND;
            crate::agenda::ledger::with_ledger(builder).limits(limits)
        };
        app.release(function).await;
        app.begin().await;
        change(app.node(), 1, &[Create, Fill(1), End]).await.expect("ended");
        app.node().backup("/backups").await.expect("a backup");
        app.restore().await;
        app.pass(2 * MINUTE).await;
        app.node().resume_restored().await.expect("resumed");
        assert_eq!(app.answer().await, ok("got"));
        app.pass(2 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [3]);
    });
}
