//! `given` separates tenants as a node does.

use std::time::Duration;

use catga::prelude::*;
use catga::{Context, FaultCode};
use catga_testkit::{Given, Then, given};

use crate::orders::*;

/// Order 7 belongs to acme.
fn of_acme() -> Given {
    given().tenant("acme").event(created(7, "ann"))
}

fn append_to_order(past: &Given) -> Then<(), OrderError> {
    past.when_calling(async |tx| {
        tx.append(cancelled(7, "twice"));
        Ok(())
    })
}

#[test]
fn a_tenant_neither_loads_nor_appends_to_the_stream_of_another() {
    let stranger = of_acme().tenant("globex");
    stranger.when(&OrderCommands, cancel(7)).then_fault(FaultCode::Denied);
    append_to_order(&stranger).then_fault(FaultCode::Denied).then_nothing();

    let owner = stranger.tenant("acme");
    owner.when(&OrderCommands, cancel(7)).then_events([cancelled(7, "twice")]);
    append_to_order(&owner).then_events([cancelled(7, "twice")]);
}

#[test]
fn the_events_before_the_first_tenant_are_its_own() {
    let past = given().event(created(7, "ann")).tenant("acme");
    past.when(&OrderCommands, cancel(7)).then_events([cancelled(7, "twice")]);
    past.tenant("globex").when(&OrderCommands, cancel(7)).then_fault(FaultCode::Denied);
}

#[test]
fn a_tenant_cannot_use_a_stream_without_a_tenant() {
    let past = given().without_tenant().event(created(7, "ann"));
    past.when(&OrderCommands, cancel(7)).then_events([cancelled(7, "twice")]);
    past.tenant("acme").when(&OrderCommands, cancel(7)).then_fault(FaultCode::Denied);
}

#[test]
fn all_tenants_use_a_shared_aggregate() {
    let past = of_acme().shared_by_tenants::<Order>().tenant("globex");
    past.when(&OrderCommands, cancel(7)).then_events([cancelled(7, "twice")]);
    append_to_order(&past.without_tenant()).then_reply(());
}

#[test]
fn a_call_without_a_tenant_neither_uses_nor_begins_a_stream() {
    let past = of_acme().without_tenant();
    past.when(&OrderCommands, cancel(7)).then_fault(FaultCode::Denied);
    past.when(&OrderCommands, create("bob")).then_fault(FaultCode::Denied).then_nothing();
    append_to_order(&past).then_fault(FaultCode::Denied);
}

#[test]
fn a_stream_belongs_to_the_tenant_for_which_its_handler_has_acted() {
    let signed_up = given().without_tenant().when_calling(async |tx| {
        tx.for_tenant("acme")?;
        tx.create(created(7, "ann"))?;
        Answer::<()>::Ok(())
    });
    let past = signed_up.then_reply(()).and();
    append_to_order(&past.clone().tenant("acme")).then_reply(());
    append_to_order(&past.tenant("globex")).then_fault(FaultCode::Denied);
}

#[test]
fn the_current_context_is_the_given_one_and_follows_the_transaction() {
    let webhook = of_acme().without_tenant().principal("bank");
    let then = webhook.when_calling(async |tx| {
        assert_eq!(Context::current().principal.as_deref(), Some("bank"));
        assert_eq!(Context::current().tenant, None);
        let is_found = tx.for_tenant_of::<Order>(&order_id(7)).await?;
        assert_eq!(Context::current().tenant.as_deref(), Some("acme"));
        Answer::<bool>::Ok(is_found)
    });
    then.then_reply(true);
    assert_eq!(Context::current(), Context::default());
}

fn send_for_acme() -> Then<(), OrderError> {
    of_acme().when_calling(async |tx| {
        tx.send(cancel(7));
        Ok(())
    })
}

#[test]
fn a_job_has_the_tenant_of_its_handler() {
    send_for_acme()
        .then_sends(|tx| _ = tx.send(cancel(7)))
        .then_sends(|tx| _ = tx.send(cancel(7)).tenant("acme"));
}

#[test]
#[should_panic(expected = "at once, for the tenant acme")]
fn a_failed_check_shows_the_tenant_of_a_job() {
    send_for_acme().then_sends(|tx| _ = tx.send(cancel(7)).tenant("globex"));
}

/// Cancels order 7 once order 8 is created.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.replace", reply = (), error = OrderError)]
struct Replace;

struct Replacements;

#[service]
impl Replacements {
    async fn replace(&self, _cmd: Replace, saga: &Saga) -> Answer<(), OrderError> {
        saga.next::<OrderCreated>(&order_id(8)).await?;
        saga.send(cancel(7)).await?;
        Ok(())
    }
}

#[test]
fn a_saga_runs_on_a_node_with_the_same_tenants() {
    let of_globex = of_acme().tenant("globex");
    let cases = [
        (of_acme(), true),
        (of_globex.clone().shared_by_tenants::<Order>(), true),
        (of_globex, false),
    ];
    for (past, may_cancel) in cases {
        past.principal("ann")
            .when_saga(|| Replacements, Replace)
            .service(|_| OrderCommands)
            .publish_after(Duration::from_secs(1), created(8, "ann"))
            .cancel_after(Duration::from_secs(5))
            .then_each(|end| {
                let order = end.state::<Order>(&order_id(7)).expect("it was given");
                assert_eq!(order.status == Status::Cancelled, may_cancel);
                assert_eq!(end.answer().is_ok(), may_cancel);
            });
    }
}

#[test]
fn a_call_without_a_tenant_uses_only_global_people() {
    let use_person = |past: Given| {
        past.without_tenant().when_calling(async |tx| {
            tx.person(&("customer", 7)).await?;
            Answer::<()>::Ok(())
        })
    };
    use_person(given()).then_fault(FaultCode::Denied);
    use_person(given().person_ids_are_global()).then_reply(());
}
