use catga_broker::text_of;

use super::parse_headers;

#[test]
fn stored_headers_keep_their_bytes() {
    catga_fuzz::target!(5_000, 128, |input: &[u8]| {
        parse_headers(input);
        let value = Vec::from_iter(input.iter().copied().filter(|it| !it.is_ascii_whitespace()));
        let block = [b"NATS/1.0\r\nid: ", &value[..], b"\r\n\r\n"].concat();
        let expected = (vec![("id".to_owned(), text_of(&value))], str::from_utf8(&value).is_ok());
        assert_eq!(parse_headers(&block), expected);
    });
}
