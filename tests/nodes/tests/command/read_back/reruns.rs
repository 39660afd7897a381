//! After a conflict, a command is decoded from its payload. It must not run as another command.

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
