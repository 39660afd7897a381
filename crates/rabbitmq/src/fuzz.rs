use catga_broker::text_of;
use catga_fuzz::Choices;

use crate::RabbitMq;
use crate::frames::Frames;
use crate::publisher::size_limit;

#[test]
fn texts_are_parsed_and_no_password_is_shown() {
    catga_fuzz::target!(5_000, 128, |input: &[u8]| {
        let text = String::from_utf8_lossy(input);
        let server = RabbitMq::new(format!("amqp://ann:hunter2@{text}"));
        let shown = format!("{server} {:?}", server.check("orders"));
        assert!(text.contains("hunter2") || !shown.contains("hunter2"), "{shown}");
        let listed = RabbitMq::new(format!("amqp://{text},amqp://ann:hunter2@b")).to_string();
        assert!(text.contains("hunter2") || !listed.contains("hunter2"), "{listed}");
        let _ = (RabbitMq::new(&text).check(&text), size_limit(&text));
    });
}

/// The frame of a content header with a header `name` and a correlation id.
fn content_header(name: &[u8], correlation: &[u8]) -> Vec<u8> {
    let short = |bytes: &[u8]| [&[bytes.len() as u8], bytes].concat();
    let long = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let table = long(&[short(name), b"S".to_vec(), long(b"\xff")].concat());
    let payload = [&[0, 60][..], &[0; 10], &[0x24, 0], &table, &short(correlation)].concat();
    [&[2, 0, 1][..], &long(&payload), &[0xce]].concat()
}

#[test]
fn short_strings_of_frames_become_text() {
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let (name, correlation) = (choices.bytes(40).to_vec(), choices.bytes(40).to_vec());
        let mut sent = content_header(&name, &correlation);
        let mut frames = Frames::default();
        sent.chunks(1 + name.len()).for_each(|chunk| frames.push(chunk));
        let expected = content_header(text_of(&name).as_bytes(), text_of(&correlation).as_bytes());
        assert_eq!(frames.repaired, expected);

        choices.change(&mut sent);
        let mut frames = Frames::default();
        frames.push(&sent);
        assert!(frames.repaired.len() <= 5 * sent.len());
    });
}

#[test]
fn headers_that_exceed_the_agreed_frame_are_cut() {
    let long = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let frame = |kind: u8, payload: &[u8]| [&[kind, 0, 1][..], &long(payload), &[0xce]].concat();
    let header = |value: &[u8]| {
        let table = long(&[&b"\x01aS"[..], &long(value)].concat());
        frame(2, &[&[0, 60][..], &[0; 10], &[0x20, 0], &table].concat())
    };
    let tune = frame(1, &[0, 10, 0, 30, 0, 0, 0, 2, 0, 0, 0, 60]);
    let fitting = (128 << 10) - header(b"").len();
    for (own, sent, kept) in
        [(None, fitting, None), (None, fitting + 1, Some(32 << 10)), (Some(8192), 9000, Some(4096))]
    {
        let mut frames = Frames::new(own);
        let value = vec![b'x'; sent];
        frames.push(&[&tune[..], &header(&value)].concat());
        let cut = kept.map(|kept: usize| [&value[..kept], b"... (cut)"].concat());
        assert!(frames.repaired == [&tune[..], &header(&cut.unwrap_or(value))].concat(), "{sent}");
    }
}
