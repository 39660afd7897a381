//! The tenant for which the command of a message acts.

use catga::bridges::{BrokerMessage, CommandRow, Inbox, MemoryBroker};
use catga_tests::ledger::*;

fn by_header(inbox: Inbox) -> Inbox {
    inbox.tenant(|message| Ok(message.header("tenant").ok_or("it has no header")?.to_owned()))
}

fn of_tenant(tenant: &str, mut message: BrokerMessage) -> BrokerMessage {
    message.headers.insert("tenant".into(), tenant.into());
    message
}

#[test]
fn each_tenant_has_its_own_streams_and_ids() {
    catga_testkit::run(1, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        let north = of_tenant("north", message("m", &book("a", 1)));
        queue.push(north.clone());
        queue.push(north);
        queue.push(of_tenant("south", message("m", &book("b", 2))));
        queue.push(of_tenant("south", message("n", &book("a", 3))));
        let inbox = by_header(Inbox::new(IN, queue).command::<Book>());
        let builder = ledger().separate_tenants().host(host).take(inbox);
        let node = builder.start().await.expect("it starts");

        let letters = wait_until_letters(&node, IN, 1).await;
        assert!(letters[0].error.contains("belongs to another tenant"), "{letters:?}");
        assert_eq!(numbers(&node).await, [1, 2]);
    });
}

#[test]
fn equal_messages_of_two_tenants_begin_two_sagas() {
    catga_testkit::run(1, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        let mut transfer = message("m", &Transfer { number: 1 });
        transfer.key = Some("k".into());
        queue.push(of_tenant("north", transfer.clone()));
        queue.push(of_tenant("south", transfer));
        let inbox = by_header(Inbox::new(IN, queue).command::<Transfer>().keyed_sagas());
        let builder = ledger().separate_tenants().shared_by_tenants::<Account>();
        let node = builder.host(host).take(inbox).start().await.expect("it starts");

        assert_eq!(wait_until_counted(&node, 2).await, [1, 1]);
        for tenant in ["north", "south"] {
            node.saga::<Transfer>("k").tenant(tenant).status().await.expect("its saga");
        }
        assert!(node.saga::<Transfer>("k").status().await.is_err());
    });
}

#[test]
fn a_missing_or_blank_tenant_is_a_dead_letter() {
    catga_testkit::run(1, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        queue.push(message("m", &book("a", 1)));
        queue.push(of_tenant(" ", message("n", &book("a", 2))));
        let inbox = by_header(Inbox::new(IN, queue).command::<Book>());
        let builder = ledger().separate_tenants().host(host).take(inbox);
        let node = builder.start().await.expect("it starts");

        let letters = wait_until_letters(&node, IN, 2).await;
        for why in ["cannot find its tenant: it has no header", "not blank"] {
            assert!(letters.iter().any(|letter| letter.error.contains(why)), "{letters:?}");
        }
    });
}

#[test]
fn a_program_without_tenants_keeps_the_message_of_each_tenant_as_a_dead_letter() {
    catga_testkit::run(1, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        queue.push(of_tenant("north", message("m", &book("a", 1))));
        queue.push(of_tenant("south", message("m", &book("a", 1))));
        let inbox = by_header(Inbox::new(IN, queue).command::<Book>());
        let node = ledger().host(host).take(inbox).start().await.expect("it starts");

        for letter in wait_until_letters(&node, IN, 2).await {
            assert!(letter.error.contains("`.separate_tenants()`"), "{letter:?}");
        }
    });
}

#[test]
fn the_message_of_a_broker_cannot_name_its_tenant_as_a_row_does() {
    catga_testkit::run(1, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        let mut booking = message("m", &book("a", 1));
        let options = r#"{"sentMs":0,"tenant":"north"}"#;
        booking.attributes.insert(CommandRow::OPTIONS.into(), options.into());
        queue.push(booking);
        let inbox = Inbox::new(IN, queue).command::<Book>();
        let builder = ledger().separate_tenants().host(host).take(inbox);
        let node = builder.start().await.expect("it starts");

        let letters = wait_until_letters(&node, IN, 1).await;
        assert!(letters[0].error.contains("the call has none"), "{letters:?}");
    });
}
