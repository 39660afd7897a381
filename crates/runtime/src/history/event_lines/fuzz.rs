//! Fuzzes the parsing and hashing of a line, and the splitting of an input into lines.

use bytes::Bytes;
use catga_fuzz::Choices;
use futures_util::{FutureExt, StreamExt, stream};
use jiff::tz::TimeZone;

use super::line::Line;
use super::splitter::Splitter;

#[test]
fn a_line_is_refused_or_reads_back_with_its_hash() {
    catga_fuzz::target!(4_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let date = *choices.one_of(&["2021-03-07", "7.3.2021", "Mar 7, 2021", "9999/12/29"]);
        let time = *choices.one_of(&["", "T10:00:00.5Z", " 1:00 PM -05", " 10:00 America/Lima"]);
        let data = r#"{"b":[1.5],"a":{"person":7,"plain":"ü"}}"#;
        let mut text = format!(r#"{{"name":"a","at":"{date}{time}","data":{data}}}"#).into_bytes();
        let is_changed = choices.flip();
        if is_changed {
            choices.change(&mut text);
        }

        match Line::parse(&text, Some(&TimeZone::UTC)) {
            Ok(Some(line)) => {
                let again = Line::parse(&serde_json::to_vec(&line).unwrap(), None);
                assert_eq!(again.unwrap().unwrap().hash_after(1), line.hash_after(1));
            }
            other => assert!(is_changed, "{other:?}"),
        }
    });
}

#[test]
fn lines_do_not_depend_on_their_chunks() {
    catga_fuzz::target!(4_000, 64, |input: &[u8]| {
        let alphabet = ['a', 'ü', '\r', '\n'];
        let text: String = input.iter().map(|byte| alphabet[usize::from(byte % 4)]).collect();
        let chunks = text.as_bytes().chunks(1 + input.len() % 7);
        let chunks = stream::iter(chunks.map(|chunk| Ok(Bytes::copy_from_slice(chunk))));
        let mut splitter = Splitter::new(chunks.boxed(), 8);

        let with_line_feeds = text.replace("\r\n", "\n").replace('\r', "\n");
        for (line, number) in with_line_feeds.lines().zip(1..) {
            let read = splitter.next().now_or_never().unwrap();
            assert_eq!(splitter.line_number, number);
            if line.len() > 8 {
                return assert!(read.is_err());
            }
            assert_eq!(read, Ok(Some(line.into())));
        }
        assert_eq!(splitter.next().now_or_never(), Some(Ok(None)));
    });
}
