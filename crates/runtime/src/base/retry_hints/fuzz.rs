//! Fuzzes the stored form of retry hints, and the reading of hints from a text.

use catga_fuzz::Choices;
use prost::Message;

use super::record::RetryHintsRecord;
use super::*;
use crate::base::stored_texts::keeping_code_and_wait;

impl RetryHints {
    /// Any hints, for the fuzz targets of the records that contain them.
    pub(crate) fn arbitrary(choices: &mut Choices<'_>) -> Self {
        let code = choices.flip().then(|| *choices.one_of(FaultCode::ALL));
        let reason = choices.flip().then(|| *choices.one_of(&Reason::ALL));
        Self { code, reason, wait_ms: 0 }.with_wait(Duration::from_millis(choices.number()))
    }
}

#[test]
fn stored_hints_round_trip_whatever_the_text_says() {
    catga_fuzz::target!(2000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let hints = RetryHints::arbitrary(&mut choices);
        let text = "overloaded: its rate limit is reached (retry after 7 ms)";
        let read = |bytes: &[u8]| {
            let record = RetryHintsRecord::decode(bytes).ok()?;
            Some(RetryHints::of_record(Some(&record), text))
        };
        let mut bytes = RetryHintsRecord::from(hints).encode_to_vec();
        assert_eq!(read(&bytes), Some(hints));

        choices.change(&mut bytes);
        assert!(read(&bytes).is_none_or(|changed| changed.wait_ms <= WAIT_MAX_MS));
    });
}

#[test]
fn no_wording_changes_the_code_and_the_wait_in_the_text_of_a_fault() {
    catga_fuzz::target!(2000, 128, |input: &[u8]| {
        let parts = [" (retry after ", " ms)", ": ", "7", "é", "overloaded"];
        let part = |byte: &u8| parts[usize::from(*byte) % parts.len()];
        let words: String = input.iter().map(part).collect();
        assert!(RetryHints::from_text(&words).wait_ms <= WAIT_MAX_MS);

        let fault = Fault::internal(words).with_retry_after(Duration::from_millis(5));
        let text = fault.to_string();
        for text in [keeping_code_and_wait(&text, |_| String::new()), text] {
            assert_eq!(RetryHints::from_text(&text), RetryHints::of_fault(&fault));
        }
    });
}
