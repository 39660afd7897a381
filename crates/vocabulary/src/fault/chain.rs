//! Reads an error of the program: the text of all its causes, and the [`Fault`] among them.
//!
//! For `Fault::invalid("no such mailbox")` inside anyhow's `.context("cannot confirm")`, the text is
//! `cannot confirm: invalid-message: no such mailbox`, and the fault says that no retry can help.
//!
//! A downcast of each `source()` would miss many faults. `#[error(transparent)]`, [`Failure`](crate::Failure) and
//! `io::Error` forward `source()` to the error that they wrap, so that error is no link of the chain. But they all
//! forward `Display` too. So this file prints each link, and a fault reports itself while it is printed.

use std::cell::Cell;
use std::error::Error;
use std::fmt::Display;
use std::iter;

use crate::Fault;

/// Ends a chain whose errors name each other as their source.
const CAUSES_MAX: usize = 1000;

thread_local! {
    static SEARCH: Cell<Search> = const { Cell::new(Search::Idle) };
}

/// Whether this thread is reading a chain, and what it has found.
#[derive(Default)]
enum Search {
    #[default]
    Idle,
    Running,
    Found(Fault),
}

/// An error of any type, after its type is gone.
#[derive(Clone, Debug)]
pub struct ErrorChain {
    /// The error and its causes, joined by colons.
    pub text: String,
    /// How many bytes at the beginning of `text` are the error's own message, without its causes.
    pub message_bytes: usize,
    /// The fault that the innermost cause is, or prints.
    pub fault: Option<Fault>,
}

impl ErrorChain {
    /// Reads `error` and its sources.
    pub fn of_error(error: &dyn Error) -> Self {
        Self::with_causes(&error, error.source())
    }

    /// Reads an error whose sources cannot be reached. With `{:#}`, anyhow and eyre print their causes themselves.
    pub fn of_display(error: &dyn Display) -> Self {
        let message_bytes = error.to_string().len();
        Self { message_bytes, ..Self::with_causes(&format_args!("{error:#}"), None) }
    }

    /// Reads `error`, then `first_cause` and its sources.
    #[cold]
    pub(crate) fn with_causes(error: &dyn Display, first_cause: Option<&dyn Error>) -> Self {
        let _guard = SearchGuard { outer: replace_search(Search::Running) };

        let mut text = error.to_string();
        let message_bytes = text.len();
        for cause in iter::successors(first_cause, |&cause| cause.source()).take(CAUSES_MAX) {
            // A fault has no source, so only the last link can be one. An earlier link can only mention a fault, as
            // "the fallback has failed too, after {first}" does, and that fault must not decide about a retry.
            replace_search(Search::Running);
            let cause = cause.to_string();
            // Many errors, such as those of sqlx, print their source too.
            if !contains_words(&text, &cause) {
                text = format!("{text}: {cause}");
            }
        }

        let fault = match replace_search(Search::Idle) {
            Search::Found(fault) => Some(fault),
            Search::Idle | Search::Running => None,
        };
        Self { text, message_bytes, fault }
    }
}

/// True if `text` contains `words`, other than as part of a longer word: `order 14042` does not contain `404`.
fn contains_words(text: &str, words: &str) -> bool {
    text.match_indices(words).any(|(start, _)| {
        let before = &text[..start];
        let after = &text[start + words.len()..];
        !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
    })
}

impl Fault {
    /// Reports this fault to the [`ErrorChain`] that this thread is reading, if any. An error that contains a fault and
    /// does not print it calls this in its `Display`.
    #[doc(hidden)]
    pub fn report_to_chain(&self) {
        let search = match replace_search(Search::Idle) {
            Search::Running => Search::Found(self.clone()),
            unchanged => unchanged,
        };
        replace_search(search);
    }
}

fn replace_search(search: Search) -> Search {
    // The destructor of another thread-local value may log a fault.
    SEARCH.try_with(|current| current.replace(search)).unwrap_or_default()
}

/// Restores the outer search, also if the `Display` of the program panics.
struct SearchGuard {
    outer: Search,
}

impl Drop for SearchGuard {
    fn drop(&mut self) {
        replace_search(std::mem::take(&mut self.outer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FaultCode;

    #[derive(Debug)]
    struct Fallback {
        first: Fault,
        last: Box<dyn Error>,
    }

    impl Display for Fallback {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            write!(f, "the fallback has failed too, after {}", self.first)
        }
    }

    impl Error for Fallback {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            Some(&*self.last)
        }
    }

    fn code_in(error: &dyn Error) -> Option<FaultCode> {
        ErrorChain::of_error(error).fault.map(|fault| fault.code())
    }

    #[test]
    fn a_cause_is_left_out_only_if_the_text_has_it_as_whole_words() {
        let text_with = |cause: &str| {
            let cause = std::io::Error::other(cause.to_owned());
            ErrorChain::with_causes(&"cannot fetch order 14042", Some(&cause)).text
        };
        assert_eq!(text_with("404"), "cannot fetch order 14042: 404");
        assert_eq!(text_with("order 14042"), "cannot fetch order 14042");
    }

    #[test]
    fn a_fault_that_an_error_only_mentions_is_not_its_cause() {
        let first = Fault::invalid("no such mailbox");
        let busy = Fault::new(FaultCode::Overloaded, "too many mails");
        let with_fault = Fallback { first: first.clone(), last: Box::new(busy) };
        assert_eq!(code_in(&with_fault), Some(FaultCode::Overloaded));

        let without_fault = Fallback { first, last: Box::new(std::fmt::Error) };
        assert_eq!(code_in(&without_fault), None);
    }
}
