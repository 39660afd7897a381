//! Tenants do not share a key or the name of a send in silence.

use catga::Context;
use catga_tests::office::*;

fn findings(app: &TestApp) -> Vec<&'static str> {
    app.node().health().findings.iter().map(|it| it.code).collect()
}

#[test]
fn a_key_of_the_program_is_refused_in_another_tenant() {
    run(1, async |host| {
        let app = TestApp::start(&host, function!(|_, _, _| ok(""))).await;
        let node = app.node();
        let refused = Some(FaultCode::InvalidMessage);
        for (tenant, fault) in [("acme", None), ("acme", None), ("beta", refused)] {
            assert_eq!(findings(&app), [""; 0]);
            assert_eq!(code(&node.send(note("a")).tenant(tenant).key("k").await), fault);
            assert_eq!(code(&node.send(Flow { number: 0 }).tenant(tenant).key("k").await), fault);
        }
        assert_eq!(findings(&app), ["key-shared"; 2]);
        assert_eq!(node.send(note("a")).context(Context::default()).key("k").await, ok("1"));
    });
}

#[test]
fn two_commands_that_one_transaction_sends_under_one_name_are_reported() {
    run(1, async |host| {
        let app = TestApp::start(&host, function!(|_, _, _| REFUSED)).await;
        for removed in ["n", "other"] {
            assert_eq!(findings(&app), [""; 0]);
            let recorded = app.transact(move |tx| {
                tx.send(note("a")).after(HOUR).named("n");
                tx.send(note("b")).after(HOUR).named("n");
                tx.unsend(removed);
                tx.send(tell("c")).after(HOUR).named("n");
            });
            recorded.await.expect("recorded");
        }
        assert_eq!(findings(&app), ["send-name-shared"]);
    });
}

#[test]
fn a_send_that_another_tenant_replaces_or_removes_is_reported() {
    let send: fn(&mut Tx) = |tx| _ = tx.send(note("a")).after(HOUR).named("n");
    for change in [send, |tx| tx.unsend("n")] {
        run(1, async |host| {
            let app = TestApp::start(&host, function!(|_, _, _| REFUSED)).await;
            for (tenant, stage) in [("acme", send), ("acme", send), ("beta", change)] {
                assert_eq!(findings(&app), [""; 0]);
                app.partner.set_transaction(move |tx| {
                    stage(tx);
                    ok("")
                });
                app.node().send(Transact {}).tenant(tenant).await.expect("recorded");
            }
            assert_eq!(findings(&app), ["send-name-shared"]);
        });
    }
}

#[test]
fn the_key_of_a_forgotten_saga_is_refused_in_another_tenant() {
    run(1, async |host| {
        let app = TestApp::start(&host, function!(|saga, _, _| saga.send(note("a")).await)).await;
        let call = |tenant| app.node().send(Flow { number: 0 }).tenant(tenant).key("k");
        assert_eq!(call("acme").await, ok("1"));
        app.pass(31 * 24 * HOUR).await;
        assert_eq!(app.reach(SagaState::Ended).await.steps.len(), 0);
        assert_eq!(code(&call("beta").await), Some(FaultCode::InvalidMessage));
        assert_eq!(call("acme").await, ok("1"));
    });
}

#[test]
fn a_tenant_that_gets_the_answer_of_a_call_without_one_is_reported() {
    run(1, async |host| {
        let app = TestApp::start(&host, function!(|_, _, _| ok(""))).await;
        let node = app.node();
        for _ in 0..2 {
            assert_eq!(node.send(note("a")).key("k").await, ok("1"));
            assert_eq!(node.send(Flow { number: 0 }).key("k").await, ok(""));
        }
        assert_eq!(findings(&app), [""; 0]);
        assert_eq!(node.send(note("a")).tenant("acme").key("k").await, ok("1"));
        assert_eq!(node.send(Flow { number: 0 }).tenant("acme").key("k").await, ok(""));
        assert_eq!(findings(&app), ["key-shared"; 2]);
    });
}
