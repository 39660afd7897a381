use catga_core::Fault;

use super::*;

#[test]
fn no_wording_changes_the_marks_of_an_error() {
    catga_fuzz::target!(2000, 128, |input: &[u8]| {
        let parts = [WAIT, " ms)", QUOTE, "`", "@", "7", "é", "overloaded", " was cancelled"];
        let part = |byte: &u8| parts[usize::from(*byte) % parts.len()];
        let words: String = input.iter().map(part).collect();
        crate::base::error_cause::cause(&(words.clone() + &String::from_utf8_lossy(input)));
        assert!(Marks::of(&words).wait <= WAIT_MAX);
        assert!(split_message_name(&words).is_none_or(|(name, _)| words.starts_with(name)));
        assert!(split_name(&words).is_none_or(|(parts, _)| parts.join("`") == words));
        let code = FaultCode::Internal;
        let wait = Duration::from_millis(5);
        let text = Fault::new(code, words.as_str()).with_retry_after(wait).to_string();
        for text in [keeping_code_and_wait(&text, |_| String::new()), text] {
            assert_eq!(Marks::of(&text), Marks { code: Some(code), wait, reason: None });
        }
        let answer = cancel_reason::message(&"k", &cancel_reason::private(&words), true);
        assert_eq!(cancel_reason::public_part(&answer), "saga k was cancelled");
    });
}
