//! Tenants do not share a key or the name of a send in silence.

use catga::Context;

use crate::agenda::fixture::*;

fn findings(app: &TestApp) -> Vec<&'static str> {
    app.node().health().findings.iter().map(|it| it.code).collect()
}

fn invoice() -> Reply {
    Ok(format!("invoice of {:?}", Context::current().tenant))
}

#[test]
fn a_key_of_the_program_is_reported_and_gives_no_answer_that_names_another_tenant() {
    run(1, async |host| {
        let app = TestApp::start(&host, function!(|_, _, _| invoice())).await;
        app.partner.set_transaction(|_| invoice());
        let node = app.node();
        for (tenant, fault) in [("acme", None), ("beta", Some(FaultCode::InvalidMessage))] {
            assert_eq!(findings(&app), [""; 0]);
            assert_eq!(node.send(note("a")).tenant(tenant).key("k").await, ok("1"));
            assert_eq!(code(&node.send(Transact {}).tenant(tenant).key("k").await), fault);
            assert_eq!(code(&node.send(Flow { number: 0 }).tenant(tenant).key("k").await), fault);
        }
        assert_eq!(findings(&app), ["key-shared"; 3]);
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
