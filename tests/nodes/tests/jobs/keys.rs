//! Sends that choose the key of their saga.

use catga_tests::office::*;

/// Tells its number, and answers with an id after a minute.
const TELLS: Function = function!(|saga, _, number| {
    saga.send(tell(&number.to_string())).await?;
    saga.sleep(MINUTE).await;
    Ok(saga.id::<Uuid>("charge").to_string())
});

async fn send(app: &TestApp, number: u64, principal: &str) {
    app.partner.set_transaction(move |tx| {
        tx.send(Flow { number }).key("k");
        ok("")
    });
    app.node().send(Transact {}).principal(principal).await.expect("sent");
    app.pass(SECOND).await;
}

/// The last errors of the sends that are left, which must be dead letters.
async fn errors(app: &TestApp) -> String {
    let sends = app.node().sends().list("", 10).await.expect("listed").items;
    assert!(sends.iter().all(|it| it.due.is_none()), "{sends:?}");
    sends.into_iter().filter_map(|it| it.last_error).collect()
}

#[test]
fn the_program_finds_and_cancels_the_saga_and_a_caller_has_keys_of_its_own() {
    run(1, async |host| {
        let app = TestApp::start(&host, TELLS).await;
        send(&app, 0, "ann").await;
        app.saga().cancel("by support").await.expect("it is found");
        assert_eq!(code(&app.answer().await), Some(FaultCode::SagaCancelled));
        let own = app.node().send(Flow { number: 1 }).key("k").principal("ann");
        own.deadline(HOUR).await.expect("another saga");
        assert_eq!(app.partner.calls(), ["0", "1"]);
    });
}

#[test]
fn a_used_key_joins_its_saga_as_that_begins_runs_has_ended_and_is_forgotten() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, TELLS).await;
        app.configure = |builder| {
            let mut limits = catga::Limits::default();
            (limits.ended_sagas, limits.forget_interval) = (5 * MINUTE, MINUTE);
            builder.limits(limits)
        };
        app.dir = Some("/data");
        app.restart().await;
        for wait in [SECOND, 2 * MINUTE, 10 * MINUTE, SECOND] {
            let thrice =
                |tx: &mut Tx| (0..3).for_each(|_| _ = tx.send(Flow { number: 0 }).key("k"));
            app.transact(thrice).await.expect("sent");
            app.pass(wait).await;
            assert_eq!(errors(&app).await, "");
        }
        assert_eq!(app.reach(SagaState::Ended).await.steps.len(), 0);
        assert_eq!(app.partner.calls(), ["0"]);
        let metrics = app.node().metrics_text();
        let counts = Vec::from_iter(metrics.lines().filter(|it| it.starts_with("catga_send")));
        assert!(counts.iter().any(|it| it.ends_with("\"done\"} 12")), "{counts:?}");
        assert!(counts.iter().all(|it| !it.contains("failed") || it.ends_with(" 0")), "{counts:?}");
    });
}

#[test]
fn a_sent_saga_has_the_ids_of_a_called_one() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, TELLS).await;
        app.dir = Some("/data");
        app.restart().await;
        app.node().backup("/backups").await.expect("a backup");
        let called = app.answer().await.expect("an id");
        app.restore().await;
        app.node().resume_restored().await.expect("resumed");
        send(&app, 0, "ann").await;
        assert_eq!(app.partner.calls(), ["0", "0"]);
        assert_eq!(app.answer().await, Ok(called));
        assert_eq!(app.partner.calls(), ["0", "0"]);
    });
}

#[test]
fn another_payload_makes_a_dead_letter_that_never_begins_a_saga() {
    run(1, async |host| {
        let app = TestApp::start(&host, TELLS).await;
        send(&app, 0, "ann").await;
        send(&app, 0, "bob").await;
        assert_eq!(errors(&app).await, "");
        send(&app, 1, "ann").await;
        for letter in app.node().letters().all().await.expect("listed") {
            app.node().letters().retry(&letter.id).await.expect("retried");
        }
        app.pass(SECOND).await;
        let errors = errors(&app).await;
        assert!(errors.contains("another payload"), "{errors}");
        assert_eq!(app.partner.calls(), ["0"]);
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "later")]
struct Later;

struct NextRelease;

#[service]
impl NextRelease {
    async fn later(&self, _: Later, tx: &mut Tx) -> Answer<()> {
        tx.append(noted("notes", "later"));
        Ok(())
    }
}

#[test]
fn a_command_that_turns_out_to_be_no_saga_runs_only_after_a_retry() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, TELLS).await;
        app.transact(|tx| _ = tx.send(Later).key("k").named("it")).await.expect("sent");
        app.configure = |builder| builder.service(|_| NextRelease);
        app.restart().await;
        app.pass(MINUTE).await;
        assert!(errors(&app).await.contains("no saga of this application"));
        app.node().sends().retry("it").await.expect("retried");
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["later"]);
    });
}
