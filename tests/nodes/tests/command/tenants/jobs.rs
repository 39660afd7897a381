//! The name of a job belongs to its tenant and its command.

use catga::{Schedule, SendState};

use super::*;

/// Sends [`Pay`] for the invoice under the name `due`, for the tenant.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.dun")]
struct Dun(String, u64);

/// Gives the name `due` to [`Draw`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "job.rename")]
enum Reuse {
    Directly,
    AfterUnsend,
    AfterOwnSend,
}

struct Dunning;

#[service]
impl Dunning {
    async fn dun(&self, Dun(tenant, number): Dun, tx: &mut Tx) -> Answer<()> {
        tx.send(Pay(number)).tenant(tenant).named("due").after(REMINDER);
        Ok(())
    }

    async fn reuse(&self, how: Reuse, tx: &mut Tx) -> Answer<()> {
        match how {
            Reuse::Directly => {}
            Reuse::AfterUnsend => tx.unsend("due"),
            Reuse::AfterOwnSend => _ = tx.send(Pay(1)).named("due").after(REMINDER),
        }
        tx.send(Draw {}).named("due").after(REMINDER);
        Ok(())
    }
}

async fn remind_both(node: &Node) {
    issue_two(node).await;
    node.send(Remind("due".into(), 1)).tenant("north").await.expect("sent");
    node.send(Remind("due".into(), 2)).tenant("south").await.expect("sent");
}

async fn payments_after_reminders(node: &Node) -> [u64; 2] {
    node.host().sleep(REMINDER + MINUTE).await;
    [payments(node, 1).await, payments(node, 2).await]
}

#[test]
fn a_tenant_replaces_only_its_own_job_also_after_a_restart() {
    run(1, async |host| {
        remind_both(&start(&host, billing()).await).await;
        let node = start(&host, billing()).await;
        node.send(Remind("due".into(), 1)).tenant("north").await.expect("replaced");
        assert_eq!(payments_after_reminders(&node).await, [1, 1]);
    });
}

#[test]
fn a_job_is_removed_and_seen_only_by_its_tenant() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        remind_both(&node).await;
        assert_denied(node.send(Unsend("due".into())).await);
        node.send(Unsend("due".into())).tenant("south").await.expect("removed");
        let state = || node.sends().state::<Pay>("due");
        assert_eq!(within("north", state()).await, Ok(Some(SendState::Pending { attempts: 0 })));
        assert_eq!(within("south", state()).await, Ok(None));
        assert_eq!(state().await, Ok(None));
        assert_eq!(payments_after_reminders(&node).await, [1, 0]);
    });
}

#[test]
fn no_name_spells_the_job_of_another_tenant() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        remind_both(&node).await;
        node.send(Unsend("due%@north".into())).await.expect("it removes nothing");
        node.send(Unsend("due%@north".into())).tenant("south").await.expect("it removes nothing");
        assert_eq!(payments_after_reminders(&node).await, [1, 1]);
    });
}

#[test]
fn an_operator_sees_the_tenant_of_a_job_and_discards_it_by_its_listed_name() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        remind_both(&node).await;
        let jobs = node.sends().list("", 10).await.expect("listed").items;
        let listed = Vec::from_iter(jobs.iter().map(|job| (&*job.name, job.tenant.as_deref())));
        assert_eq!(listed, [("due%@north", Some("north")), ("due%@south", Some("south"))]);
        node.sends().discard(&jobs[0].name).await.expect("discarded");
        assert_eq!(payments_after_reminders(&node).await, [0, 1]);
    });
}

#[test]
fn another_command_gets_a_name_only_after_an_unsend() {
    run(1, async |host| {
        let node = start(&host, billing().service(|_| Dunning)).await;
        remind_both(&node).await;
        for (how, tenant) in [(Reuse::Directly, "north"), (Reuse::AfterOwnSend, "west")] {
            let refusal = fault(node.send(how).tenant(tenant).await);
            assert_eq!(refusal.code(), FaultCode::InvalidMessage);
            assert!(refusal.message().contains("unsend"), "{refusal}");
        }
        assert_eq!(node.send(Reuse::Directly).tenant("west").await, Ok(()));
        assert_eq!(node.send(Reuse::AfterUnsend).tenant("south").await, Ok(()));
        assert_eq!(payments_after_reminders(&node).await, [1, 0]);
    });
}

#[test]
fn a_program_without_tenants_does_not_give_a_name_to_another_command_either() {
    run(1, async |host| {
        let node = start(&host, without_tenants().service(|_| Dunning)).await;
        node.send(Remind("due".into(), 1)).await.expect("sent");
        assert_eq!(fault(node.send(Reuse::Directly).await).code(), FaultCode::InvalidMessage);
        assert_eq!(node.send(Reuse::AfterUnsend).await, Ok(()));
    });
}

#[test]
fn a_call_without_a_tenant_sends_a_job_of_a_tenant() {
    run(1, async |host| {
        let node = start(&host, billing().service(|_| Dunning)).await;
        issue_two(&node).await;
        node.send(Dun("north".into(), 1)).await.expect("sent");
        node.send(Dun("south".into(), 2)).await.expect("sent");
        assert_eq!(fault(node.send(Dun(String::new(), 1)).await).code(), FaultCode::InvalidMessage);
        node.send(Unsend("due".into())).tenant("south").await.expect("removed");
        assert_eq!(payments_after_reminders(&node).await, [1, 0]);
    });
}

#[test]
fn a_schedule_begins_a_stream_only_for_a_tenant() {
    run(1, async |host| {
        let of_north = Schedule::new("north", "* * * * *", |_| Issue(1)).tenant("north");
        let of_nobody = Schedule::new("nobody", "* * * * *", |_| Issue(2));
        let node = start(&host, billing().schedule_with(of_north).schedule_with(of_nobody)).await;
        host.sleep(2 * MINUTE).await;
        assert_eq!(invoices_of(&node, "north").await, Ok(vec![1]));
        assert_eq!(node.states::<Invoice>().all_tenants().get(&2).await, Ok(None));
    });
}

#[test]
fn a_job_with_a_tenant_waits_for_a_release_with_the_declaration() {
    run(1, async |host| {
        remind_both(&start(&host, billing()).await).await;
        let node = start(&host, without_tenants()).await;
        assert_eq!(payments_after_reminders(&node).await, [0, 0]);
        let jobs = node.sends().list("", 10).await.expect("listed").items;
        let error = jobs[0].last_error.as_deref().unwrap_or_default();
        assert!(error.contains(".separate_tenants()"), "{error}");

        let node = start(&host, billing()).await;
        assert_eq!(payments_after_reminders(&node).await, [1, 1]);
    });
}

#[test]
fn a_tenant_names_a_job_from_before_the_tenants_only_after_its_assignment() {
    run(1, async |host| {
        let node = start(&host, without_tenants()).await;
        node.send(Issue(1)).await.expect("issued");
        for name in ["removed", "kept"] {
            node.send(Remind(name.into(), 1)).await.expect("sent");
        }

        let node = start(&host, billing()).await;
        let unsend = async || node.send(Unsend("removed".into())).tenant("north").await;
        let refusal = fault(unsend().await);
        assert!(refusal.message().contains("assign_job"), "{refusal}");
        assert_eq!(node.tenants().assign_job("removed", "north").await, Ok(()));
        assert_eq!(node.tenants().assign_job("removed", "north").await, Ok(()));
        assert_eq!(
            code(node.tenants().assign_job("removed", "south").await),
            Some(FaultCode::NotFound)
        );
        assert_eq!(unsend().await, Ok(()));

        // This job is meant to have no tenant.
        node.send(Remind("own".into(), 1)).await.expect("sent");
        assert_eq!(node.send(Unsend("own".into())).tenant("north").await, Ok(()));
        assert_eq!(node.tenants().assign_all("north").await, Ok(2));
        node.host().sleep(REMINDER + MINUTE).await;
        assert_eq!(payments(&node, 1).await, 1);
    });
}

#[test]
fn the_handles_of_operators_show_a_tenant_only_its_own() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        remind_both(&node).await;
        node.send(Review(3600))
            .tenant("north")
            .key("k")
            .deadline(SECOND)
            .await
            .expect_err("it runs");
        let of_north = || node.sagas().get("invoice.review", "k", Some("the program (north)"));
        assert!(of_north().status().await.is_ok());

        within("south", async {
            let sends = node.sends();
            assert_eq!(sends.list("", 10).await.expect("listed").items.len(), 1);
            assert_eq!(sends.get("due").await.expect("found").tenant.as_deref(), Some("south"));
            assert_eq!(code(sends.get("due%@north").await), Some(FaultCode::NotFound));
            assert_eq!(code(sends.discard("due%@north").await), Some(FaultCode::NotFound));
            assert_eq!(sends.discard("due").await, Ok(()));
            assert_eq!(code(node.sagas().list(None, "", 10).await), Some(FaultCode::Denied));
            assert_eq!(code(of_north().status().await), Some(FaultCode::NotFound));
            assert_eq!(
                code(node.tenants().clear("north", "by mistake").await),
                Some(FaultCode::Denied)
            );
        })
        .await;
        assert_eq!(payments_after_reminders(&node).await, [1, 0]);
    });
}

#[test]
fn a_tenant_is_not_deleted_while_data_may_be_its_own() {
    run(1, async |host| {
        let node = start(&host, without_tenants()).await;
        node.send(Issue(1)).await.expect("issued");
        node.send(Greet(7)).await.expect("greeted");

        let node = start(&host, billing()).await;
        assert_eq!(code(node.tenants().streams("north").next().await), Some(FaultCode::WrongState));
        assert_eq!(
            code(node.tenants().clear("north", "it has left").await),
            Some(FaultCode::WrongState)
        );
    });
}
