//! A rerun decodes a command from its payload, and a retry is recognized by it. Neither may take it for another.

use catga::prelude::*;
use catga::{Failure, FaultCode};
use catga_testkit::run;
use futures_util::future::join_all;

/// Replies whether it has a change of the phone number.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "patch", reply = bool)]
struct Patch {
    phone: Option<Option<u32>>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "patched", stream = Contact, key = contact, tag = contact)]
struct Patched {
    contact: u32,
}

#[derive(Clone, Default)]
struct Contact;

#[aggregate(name = "contact")]
impl Contact {
    fn patched(&mut self, _: &Patched) {}
}

struct Contacts;

#[service]
impl Contacts {
    async fn patch(&self, patch: Patch, tx: &mut Tx) -> Answer<bool> {
        tx.require(Tag::new("contact", &1_u32));
        tx.append(Patched { contact: 1 });
        Ok(patch.phone.is_some())
    }
}

#[test]
fn a_command_that_its_payload_changes_does_not_run_again() {
    run(1, async |host| {
        let node = Catga::builder().host(host).service(|_| Contacts).start().await.expect("starts");
        for (phone, second) in [(Some(7), Ok(true)), (None, Err(FaultCode::Unreadable))] {
            let patch = async |_| {
                let answer = node.send(Patch { phone: Some(phone) }).await;
                answer.map_err(|it| Failure::into_fault(it).code())
            };
            assert_eq!(join_all((0..2).map(patch)).await, [Ok(true), second]);
        }
    });
}

#[test]
fn a_command_that_its_payload_changes_neither_takes_a_key_nor_gets_its_answer() {
    run(1, async |host| {
        let node = Catga::builder().host(host).service(|_| Contacts).start().await.expect("starts");
        let refused = Err(FaultCode::Unreadable);
        for (phone, expected) in [(Some(None), refused), (None, Ok(false)), (Some(None), refused)] {
            let answer = node.send(Patch { phone }).key("k").await;
            assert_eq!(answer.map_err(|it| Failure::into_fault(it).code()), expected);
        }
    });
}
