//! The fuzz target of the format of batches.

use bytes::Bytes;
use catga_calls::Headers;
use catga_fuzz::Choices;

use super::format::{EncodedPart, PARTS_MAX, Part, pack, shared_bytes, unpack};

fn part(choices: &mut Choices<'_>) -> Part {
    let number = choices.number();
    let status = choices.number() as u16;
    let names = ["Catga-Version", "traceparent", "a"];
    let mut headers = Headers::default();
    for name in &names[..choices.below(names.len() + 1)] {
        headers.set(*name, choices.text(12));
    }
    let body = choices.bytes(8).repeat(*choices.one_of(&[1, 1, 30]));
    Part { number, status, headers, body: Bytes::from(body) }
}

fn encode(part: &Part) -> EncodedPart {
    EncodedPart::new(part.number, part.status, &part.headers, &part.body)
}

#[test]
fn batches_keep_their_limits_and_read_back() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let max_payload = *choices.one_of(&[1 << 20, 1000, 40]);
        let count = *choices.one_of(&[1, 2, 5, PARTS_MAX + 1]);
        let parts: Vec<_> = (0..count).map(|_| part(&mut choices)).collect();
        let (encoded, mut read) = (parts.iter().map(encode).collect::<Vec<_>>(), Vec::new());
        for (packed, message) in pack(&encoded, max_payload) {
            assert!(packed.len() == 1 || message.len() <= shared_bytes(max_payload));
            read.extend(unpack(&message).expect("it was just written"));
            assert!(unpack(&message[..message.len() - 1]).is_none(), "it lacks a byte");

            // It has no checksum, so a changed message may be another valid one.
            let mut changed = message.to_vec();
            choices.change(&mut changed);
            let found = unpack(&changed).unwrap_or_default();
            assert!(found.len() <= PARTS_MAX);
            assert!(found.iter().map(|it| it.body.len() + 4).sum::<usize>() <= changed.len());
        }
        assert_eq!(read, parts);
    });
}
