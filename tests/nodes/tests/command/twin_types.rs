//! Types of commands and of ids that the journal cannot tell apart.

use catga::bridges::{Inbox, MemoryBroker};
use catga::{Builder, RootKeys, Schedule};
use catga_tests::office::*;

/// Copied from [`Note`] with its name.
#[derive(Default, Command, Serialize, Deserialize)]
#[command(name = "note", reply = String, error = Refused)]
struct Strike {
    text: String,
}

mod copy {
    use catga::prelude::*;

    #[derive(Default, Command, Serialize, Deserialize)]
    #[command(name = "note")]
    pub(super) struct Note {
        text: String,
    }

    #[derive(Default, Command, Serialize, Deserialize)]
    #[command(name = "note", version = 2)]
    pub(super) struct NoteV2 {
        text: String,
    }
}

const STRIKE: Function = function!(|saga, _, number| match number {
    0 => saga.send(Strike::default()).await,
    _ => saga.send(note("a")).compensate(Strike::default()).await,
});

fn is_found(configure: fn(Builder) -> Builder, stage: fn(&mut Tx)) -> bool {
    run(1, async |host| {
        let app = TestApp::start_with(&host, STRIKE, configure).await;
        app.transact(stage).await.expect("sent");
        app.pass(2 * MINUTE).await;
        app.finds("command-name-shared")
    })
}

#[test]
fn a_command_with_the_name_of_another_is_a_finding() {
    assert!(is_found(|it| it, |tx| _ = tx.send(Strike::default())));
    assert!(is_found(|it| it, |tx| _ = tx.send(Flow { number: 0 })));
    assert!(is_found(|it| it, |tx| _ = tx.send(Flow { number: 1 })));
    let scheduled =
        |it: Builder| it.schedule_with(Schedule::new("strike", "* * * * *", |_| Strike::default()));
    assert!(is_found(scheduled, |_| {}));
}

#[test]
fn a_copy_or_another_version_of_a_command_is_no_finding() {
    assert!(!is_found(|it| it, |tx| _ = tx.send(copy::Note::default())));
    assert!(!is_found(|it| it, |tx| _ = tx.send(copy::NoteV2::default())));
}

#[test]
fn an_inbox_of_a_command_with_the_name_of_another_prevents_the_start() {
    run(1, async |host| {
        let inbox = Inbox::new("in", MemoryBroker::new().queue("in")).command::<Strike>();
        let builder = TestApp::start(&host, STRIKE).await.builder().take(inbox);
        let error = builder.start().await.expect_err("refused").to_string();
        assert!(error.contains("Strike"), "{error}");
    });
}

#[derive(Id)]
struct CustomerId(u64);

#[derive(Id)]
struct EmployeeId(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "serve")]
struct Serve {
    customer: u64,
    employee: u64,
}

struct Counter;

#[service]
impl Counter {
    async fn serve(&self, cmd: Serve, tx: &mut Tx) -> Answer<()> {
        tx.person(&cmd.customer).await?;
        tx.person(&cmd.customer.to_string()).await?;
        tx.person(&CustomerId(cmd.customer)).await?;
        tx.person(&EmployeeId(cmd.employee)).await?;
        Ok(())
    }
}

#[test]
fn people_of_two_types_with_one_number_are_a_finding() {
    run(1, async |host| {
        let with_people = |it: Builder| it.personal_data(RootKeys::random()).service(|_| Counter);
        let app = TestApp::start_with(&host, STRIKE, with_people).await;
        for customer in [1, 2] {
            app.node().send(Serve { customer, employee: 2 }).await.expect("served");
            assert_eq!(app.finds("person-id-shared"), customer == 2);
        }
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "greet")]
struct Greet(String, String);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "forget")]
struct Forget(String, String);

struct Eraser(catga::admin::People);

#[service]
impl Eraser {
    async fn forget(&self, cmd: Forget) -> Answer<()> {
        Ok(self.0.erase(&(cmd.0, cmd.1), "on request").await?)
    }
}

struct Reception;

#[service]
impl Reception {
    async fn greet(&self, cmd: Greet, tx: &mut Tx) -> Answer<()> {
        tx.person(&(cmd.0, cmd.1)).await?;
        Ok(())
    }
}

#[test]
fn a_person_id_of_two_tenants_is_a_finding_also_after_a_restart() {
    fn is_found(
        (kind, id): (&'static str, &'static str),
        second: &'static str,
        is_global: bool,
    ) -> bool {
        run(1, async |host| {
            let mut is_found = false;
            for tenant in ["acme", second] {
                let builder = Catga::builder().host(host.clone()).data_dir("/data");
                let builder = if is_global { builder.person_ids_are_global() } else { builder };
                let keys = RootKeys::parse(&"0123456789abcdef".repeat(4)).expect("a key");
                let builder = builder.personal_data(keys).service(|_| Reception);
                let node = builder.start().await.expect("it starts");
                node.send(Greet(kind.into(), id.into())).tenant(tenant).await.expect("greeted");
                is_found = node.health().findings.iter().any(|it| it.code == "person-id-shared");
                node.shutdown().await;
                host.power_cut().await;
            }
            is_found
        })
    }
    assert!(is_found(("guest", "7"), "beta", false));
    assert!(!is_found(("guest", "7"), "beta", true));
    assert!(!is_found(("guest", "7"), "acme", false));
    assert!(!is_found(("acme", "7"), "beta", false));
    assert!(!is_found(("guest", "67e55044-10b1-426f-9247-bb680e5fe0c8"), "beta", false));
}

#[test]
fn so_is_an_erasure_by_another_tenant() {
    for (tenant, is_found) in [("acme", false), ("beta", true)] {
        run(1, async |host| {
            let keys = RootKeys::parse(&"0123456789abcdef".repeat(4)).expect("a key");
            let builder = Catga::builder().host(host).personal_data(keys).service(|_| Reception);
            let node = builder.service(|n| Eraser(n.people())).start().await.expect("it starts");
            node.send(Greet("guest".into(), "7".into())).tenant("acme").await.expect("greeted");
            node.send(Forget("guest".into(), "7".into())).tenant(tenant).await.expect("erased");
            let findings = node.health().findings;
            assert_eq!(findings.iter().any(|it| it.code == "person-id-shared"), is_found);
        });
    }
}
