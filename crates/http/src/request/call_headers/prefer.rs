use std::time::Duration;

/// The longest wait; a longer one is shortened.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// A `wait` preference.
#[derive(Debug, PartialEq)]
pub(crate) enum WaitPreference {
    Applied(Duration),
    /// The value is unusable, which is not an error (RFC 7240, 2).
    Ignored,
    /// The value is a word instead of a number. It is rejected so that the client's author notices the mistake.
    Invalid(&'static str),
}

/// The first `wait` preference of a `Prefer` header (RFC 7240, 4.3), if it has one. Fractions of a second
/// are allowed.
pub(crate) fn wait(header: &str) -> Option<WaitPreference> {
    value_of(header, "wait").map(seconds)
}

/// True if a `Prefer` header has `respond-async` (RFC 7240, 4.1).
pub(crate) fn is_async(header: &str) -> bool {
    value_of(header, "respond-async").is_some()
}

fn value_of<'h>(header: &'h str, wanted: &str) -> Option<&'h str> {
    split_unquoted(header, ',').find_map(|preference| {
        // Parameters of a preference follow a semicolon; these have none.
        let preference = split_unquoted(preference, ';').next().unwrap_or_default();
        let (name, value) = preference.split_once('=').unwrap_or((preference, ""));
        let is_wanted = name.trim().eq_ignore_ascii_case(wanted);
        is_wanted.then(|| value.trim().trim_matches('"').trim())
    })
}

/// Splits `text` at separators outside quotes.
fn split_unquoted(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    text.split(move |char| {
        is_quoted ^= char == '"' && !is_escaped;
        is_escaped = is_quoted && char == '\\' && !is_escaped;
        char == separator && !is_quoted
    })
}

fn seconds(text: &str) -> WaitPreference {
    if text.starts_with(|char: char| char.is_ascii_alphabetic()) {
        return WaitPreference::Invalid(
            "wait must be a number of seconds, such as `wait=5` or `wait=0.5`",
        );
    }
    // `f64` would accept signs and exponents.
    if !text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return WaitPreference::Ignored;
    }
    let seconds = text.parse::<f64>().ok();
    let wait = seconds.map(|seconds| Duration::from_secs_f64(seconds.min(WAIT_MAX.as_secs_f64())));
    wait.filter(|wait| !wait.is_zero()).map_or(WaitPreference::Ignored, WaitPreference::Applied)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_wait_counts_among_all_preferences() {
        let ms = |ms| Some(WaitPreference::Applied(Duration::from_millis(ms)));
        assert_eq!(wait("wait=5"), ms(5000));
        assert_eq!(wait("respond-async, WAIT = \"0.25\"; x=1, handling=lenient"), ms(250));
        assert_eq!(wait("wait=0.001"), ms(1));
        assert_eq!(wait("wait=300"), ms(300_000));
        assert_eq!(wait(r#"a="1, wait=7; \", wait=8", b; c="=;", wait=2"#), ms(2000));
        assert_eq!(wait("wait=1, wait=2"), ms(1000));
        assert_eq!(wait("respond-async, waiting=3"), None);
        assert_eq!(wait(""), None);
    }

    #[test]
    fn a_long_wait_is_shortened() {
        let digits = "9".repeat(400);
        for long in ["301", "600", "99999999999999999999", &digits] {
            assert_eq!(
                wait(&format!("wait={long}")),
                Some(WaitPreference::Applied(WAIT_MAX)),
                "{long}"
            );
        }
    }

    #[test]
    fn a_wait_that_cannot_be_met_is_ignored() {
        for value in ["", "=", "=\"\"", "=0", "=0.0", "=-1", "=1e1", "=5s", "=1.2.3", "=,"] {
            assert_eq!(wait(&format!("wait{value}")), Some(WaitPreference::Ignored), "{value}");
        }
        assert_eq!(wait("wait=0, wait=2"), Some(WaitPreference::Ignored));
    }

    #[test]
    fn a_word_in_place_of_a_wait_is_invalid() {
        for word in ["wait=soon", "wait=\"never\"", "wait=inf"] {
            assert!(matches!(wait(word), Some(WaitPreference::Invalid(_))), "{word}");
        }
    }
}
