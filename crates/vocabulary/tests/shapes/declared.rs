//! What the macros tell about events, commands and aggregates.

use catga::prelude::*;
use catga::{MessagePack, Past};
use catga_vocabulary::{Request, Schema, linked_aggregates, linked_events};
use serde_json::json;

use crate::{encoded, shape, wire};

#[test]
fn types_within_a_function_are_linked_with_their_schemas() {
    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "paid", version = 3, stream = Wallet, key = who, past = PaidV2)]
    #[event(retired = ["bonus"])]
    struct Paid {
        who: String,
    }

    #[derive(Past, Deserialize)]
    #[past(name = "paid", version = 2, retired = ["tip"])]
    struct PaidV2 {
        user: String,
    }

    impl From<PaidV2> for Paid {
        fn from(past: PaidV2) -> Self {
            Self { who: past.user }
        }
    }

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "seen", ephemeral)]
    struct Seen;

    #[derive(Clone, Default)]
    struct Wallet;

    #[aggregate(name = "wallet")]
    impl Wallet {
        fn paid(&mut self, _event: &Paid) {}
    }

    assert!(linked_events().all(|event| event.name != "seen"));
    let wallet = linked_aggregates().find(|it| it.category == "wallet").expect("it is linked");
    assert_eq!((wallet.events)()[0].name, "paid");
    let paid = linked_events().find(|event| event.name == "paid").expect("it is linked");
    assert_eq!((paid.key_fields)()[0].0, "who");

    let payload = encoded::<MessagePack>(&json!({ "bonus": 1, "tip": 2 }));
    let unread = |version| paid.schema_for("paid", version)?.unread(&payload);
    assert_eq!([1, 2, 3].map(unread), ["bonus", "bonus", "tip"].map(|it| Some(it.to_owned())));
    assert!(paid.schema_for("paid", 4).is_none() && paid.schema_for("other", 1).is_none());
}

#[test]
fn a_command_retires_its_own_fields_and_those_of_its_reply() {
    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "pay", reply = Receipt, retired = ["bonus"], retired_reply = ["tip"])]
    struct Pay {}

    wire! {
        struct Receipt {}
        struct Old { bonus: u8, tip: u8 }
    }
    let path = |schema: Schema| schema.differences(&shape::<Old>()).remove(0).path;
    assert_eq!(path(Schema::of_command::<Pay>()), "tip");
    assert_eq!(path(Schema::of_reply::<Pay>()), "bonus");
    assert!(Pay::PAST_REPLIES.is_empty());
}

#[test]
fn an_event_shows_the_fields_that_it_omits_beside_a_flatten() {
    wire! { struct Stamp { by: u8 } }

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "noted", ephemeral)]
    #[serde(rename_all = "camelCase")]
    struct Old {
        #[serde(skip_serializing_if = "Option::is_none")]
        gift_note: Option<String>,
        #[serde(flatten)]
        stamp: Stamp,
    }

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "noted", ephemeral)]
    struct New {
        #[serde(rename = "card", skip_serializing_if = "Option::is_none")]
        gift_note: Option<String>,
        #[serde(flatten)]
        stamp: Stamp,
    }

    let found = Schema::of_event::<New>().differences(&Schema::of_event::<Old>().shape());
    assert_eq!((&*found[0].path, found[0].new_name.as_deref()), ("giftNote", Some("card")));
}

#[test]
fn the_variant_of_a_rejection_is_found_beside_a_tag() {
    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "book", error = Refused)]
    struct Book {}

    #[derive(Debug, DomainError, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Refused {
        Closed,
        Full { seats: u8 },
    }
    catga_vocabulary::format_by!(Display for Refused, |_, f| f.write_str("refused"));
    impl std::error::Error for Refused {}

    let variant = |refused: Refused| {
        Schema::of_rejection::<Book>().variant_of(&encoded::<MessagePack>(&refused))
    };
    assert_eq!(variant(Refused::Closed).as_deref(), Some("Closed"));
    assert_eq!(variant(Refused::Full { seats: 2 }).as_deref(), Some("Full"));
}
