//! Helps to find the people whom several tenants share, since an earlier release has stored them without a tenant.
//!
//! Such a person has one key. So the erasure by one tenant would destroy the data of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catga_vocabulary::{Fault, FaultCode, person_record};

/// For each shared person, the tenants that have its data.
pub(crate) type SharedPeople = BTreeMap<String, BTreeSet<Arc<str>>>;

/// The refusal to erase the shared person `id` for one tenant.
pub(crate) fn shared_person(id: &str) -> Fault {
    let id = person_record(id).key().into_owned();
    let message = format!(
        "several tenants have data of the person `{id}` under one key; an operator can erase it for all of them \
         with `catga people erase {id}`"
    );
    Fault::new(FaultCode::WrongState, message).of_call()
}

/// The people of whom `payload` has a `Personal`. It is not decoded, since this release may no longer know its type.
pub(super) fn people_in(payload: &[u8]) -> impl Iterator<Item = String> {
    let after = move |field: &'static [u8]| {
        memchr::memmem::find_iter(payload, field).map(move |at| &payload[at + field.len()..])
    };
    let in_message_pack = after(b"\xa6person").filter_map(|mut rest| {
        let id = rmp_serde::from_read(&mut rest).ok()?;
        rest.starts_with(b"\xa9encrypted").then_some(id)
    });
    let in_json = after(br#""person":"#).filter_map(|rest| {
        let mut texts = serde_json::Deserializer::from_slice(rest).into_iter();
        let id = texts.next()?.ok()?;
        rest[texts.byte_offset()..].starts_with(br#","encrypted""#).then_some(id)
    });
    in_message_pack.chain(in_json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_encrypted_values_count_in_both_formats() {
        #[derive(serde::Serialize)]
        struct Personal {
            person: &'static str,
            encrypted: &'static str,
        }

        let value = |person| Personal { person, encrypted: "00" };
        let event = (value("customer/7"), serde_json::json!({ "person": "named" }), value("a\"b"));
        let packed = rmp_serde::to_vec_named(&event).expect("encoded");
        for payload in [packed, serde_json::to_vec(&event).expect("encoded")] {
            assert_eq!(Vec::from_iter(people_in(&payload)), ["customer/7", "a\"b"]);
        }
    }
}
