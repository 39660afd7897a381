//! Sagas that are steps of another saga.

use catga_tests::office::*;

#[test]
fn only_a_child_that_has_replied_is_compensated_by_its_parent() {
    run(1, async |host| {
        let function = function!(|saga, _, number| match number {
            0 => {
                saga.send(Flow { number: 1 }).compensate(note("undo child 1")).await?;
                saga.send(Flow { number: 2 }).compensate(note("undo child 2")).await
            }
            _ => {
                let reply = saga.send(note("work")).compensate(note("slow undo")).await;
                if number == 1 { reply } else { REFUSED }
            }
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(app.answer().await, REFUSED);
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["work", "work", "slow undo", "undo child 1"]);
    });
}

#[test]
fn a_cancelled_parent_waits_for_its_cancelled_child() {
    run(1, async |host| {
        let function = function!(|saga, _, number| {
            saga.compensate(tell(&format!("slow undo {number}")));
            match number {
                2 => Ok(saga.next::<Noted>("never").await?.text),
                _ => saga.send(Flow { number: number + 1 }).await,
            }
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        let open =
            async || app.node().sagas().list(None, "", 10).await.expect("listed").items.len();
        assert_eq!(open().await, 3);
        app.saga().cancel("called").await.expect("open");
        app.reach(SagaState::Ended).await;
        assert_eq!(app.partner.calls(), ["slow undo 2", "slow undo 1", "slow undo 0"]);
        assert_eq!(open().await, 0);
    });
}

#[test]
fn a_child_that_replies_after_its_timeout_is_compensated() {
    run(1, async |host| {
        let function = function!(|saga, _, number| match number {
            0 => {
                let child = saga.send(Flow { number: 1 }).compensate(note("undo"));
                child.within(SECOND).await.or(ok("without"))
            }
            _ => saga.send(note("slow")).await,
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(app.answer().await, ok("without"));
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["slow", "undo"]);
    });
}
