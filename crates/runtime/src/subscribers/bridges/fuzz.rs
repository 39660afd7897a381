//! Fuzzes the stored forms of an inbox's failed messages and encrypted rows, and the context that is read from a message.

use base64::prelude::{BASE64_STANDARD, Engine};
use catga_broker::BrokerMessage;
use catga_fuzz::Choices;
use catga_vocabulary::StreamName;

use super::cloud_event::context_of;
use super::inbox::failed_message::{FailedMessage, PartitionNotice};
use super::inbox::row_cipher;

#[test]
fn failed_messages_round_trip_or_are_rejected() {
    catga_fuzz::target!(2_000, 1024, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut message = BrokerMessage::default();
        message.id = choices.flip().then(|| choices.text(20));
        message.key = choices.flip().then(|| choices.text(20));
        message.route = choices.flip().then(|| choices.text(20));
        message.content_type = choices.flip().then(|| choices.text(20));
        message.attributes.insert("correlationid".to_owned(), choices.text(300));
        message.headers.insert("traceparent".to_owned(), choices.text(60));
        message.body = choices.bytes(100).to_vec().into();
        assert!(context_of(&message).correlation.is_none_or(|text| text.len() <= 256));

        let attempts = choices.number() as u32;
        let error = choices.text(40);
        let retry_from = choices.flip().then(|| choices.number());
        let partition = choices.flip().then(|| PartitionNotice {
            name: choices.text(9),
            retry_from,
            halts: attempts,
        });
        let person = choices.flip().then(|| choices.text(9));
        let origin = choices.flip().then(|| choices.text(9));
        let failed =
            FailedMessage { message: Some(message), attempts, error, partition, person, origin };
        let event = failed.clone().into_event(StreamName::new("catga.inbox", "a"));
        assert_eq!(FailedMessage::decode(event.schema, &event.payload), Ok(failed));
        assert!(FailedMessage::decode(event.schema + 2, &event.payload).is_err());

        let mut changed = event.payload.to_vec();
        choices.change(&mut changed);
        if let Ok(read) = FailedMessage::decode(event.schema, &changed) {
            let event = read.clone().into_event(event.stream);
            let again = FailedMessage::decode(event.schema, &event.payload);
            assert_eq!(again.map(|again| again.message), Ok(read.message));
        }
    });
}

#[test]
fn encrypted_rows_round_trip_or_are_rejected() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let key = choices.bytes(60).to_vec();
        let body = choices.bytes(100).to_vec();
        let stored =
            format!("encrypted {}.{}", BASE64_STANDARD.encode(&key), BASE64_STANDARD.encode(&body));
        let mut stored = stored.into_bytes();
        assert_eq!(row_cipher::parse(&stored), Some((key, body)));

        choices.change(&mut stored);
        assert!(row_cipher::parse(&stored).is_none() || stored.starts_with(b"encrypted "));
    });
}
