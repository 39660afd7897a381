use catga_fuzz::Choices;

use super::Binding;
use crate::{BrokerMessage, bytes_of, text_of};

#[test]
fn bytes_that_are_no_text_round_trip() {
    catga_fuzz::target!(5_000, 64, |input: &[u8]| {
        let text = text_of(input);
        match str::from_utf8(input) {
            Ok(valid) => assert_eq!(text, valid),
            Err(_) => assert_eq!(bytes_of(&text), input),
        }
        bytes_of(&String::from_utf8_lossy(input));
    });
}

#[test]
fn headers_round_trip() {
    catga_fuzz::target!(5_000, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let binding = *choices.one_of(&[Binding::KAFKA, Binding::NATS, Binding::AMQP]);
        let mut message = BrokerMessage::default();
        for number in 0..choices.below(4) {
            message.attributes.insert(format!("a{number}"), choices.text(30));
            message.headers.insert(format!("x-{}", choices.text(8)), choices.text(30));
        }
        if binding.id.is_some() {
            message.id = choices.flip().then(|| format!("i{}", choices.text(10)));
            message.content_type = choices.flip().then(|| choices.text(10));
        }
        let headers = binding.headers(&message);
        for (name, value) in headers.iter().filter(|(name, _)| name.starts_with("ce-")) {
            assert!(value.bytes().all(|byte| byte.is_ascii_graphic()), "{name}: {value:?}");
        }
        assert_eq!(binding.message(headers), message);

        let prefix = choices.one_of(&["", "ce_", "CE-", "cloudEvents:"]);
        let foreign =
            binding.message([(format!("{prefix}{}", choices.text(12)), choices.text(30))]);
        assert!(foreign.attributes.len() + foreign.headers.len() <= 1);
    });
}

#[test]
fn structured_events_have_an_id_and_a_type_or_are_rejected() {
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let data = choices.text(20);
        let event = serde_json::json!({"id": "1", "type": "a", "data": data});
        let mut body = event.to_string().into_bytes();
        let content_type = Some("application/cloudevents+json".to_owned());
        let mut message =
            BrokerMessage { content_type, body: body.clone().into(), ..BrokerMessage::default() };
        assert_eq!(message.to_binary_mode().and_then(|it| it.json().ok()), Some(data));
        choices.change(&mut body);
        message.body = body.into();
        if let Some(read) = message.to_binary_mode() {
            assert!(read.id.is_some() && read.attribute("type").is_some(), "{read:?}");
        }
    });
}
