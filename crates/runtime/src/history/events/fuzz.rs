//! Fuzzes the conversion of any payload to the JSON that readers of the history are shown.

use catga_fuzz::Choices;

use crate::payload_json;

#[test]
fn any_payload_is_shown() {
    catga_fuzz::target!(5_000, 512, |input: &[u8]| {
        let shown = payload_json(input);
        let text = serde_json::to_string(&shown).expect("JSON");
        assert!(text.len() <= 64 + 64 * input.len(), "{} bytes", text.len());
        let mut choices = Choices::new(input);
        let value = (choices.number(), choices.text(9), choices.flip());
        let mut payload = rmp_serde::to_vec_named(&value).expect("MessagePack");
        assert_eq!(payload_json(&payload), serde_json::json!(value));
        choices.change(&mut payload);
        drop(payload_json(&payload));
    });
}
