//! Reads `tracestate` (<https://www.w3.org/TR/trace-context-2/#tracestate-header>).

use std::sync::Arc;

use crate::TraceContext;

const ENTRIES_MAX: usize = 32;

/// What the standard asks each system to pass on. Jobs and sagas store it.
const BYTES_MAX: usize = 512;

/// Longer entries are the first to be left out.
const LONG_ENTRY_BYTES: usize = 128;

impl TraceContext {
    /// Parses a `tracestate` header for [`Context::trace_state`](crate::Context::trace_state); none if it is empty or
    /// invalid. Whole entries are left out until at most 512 bytes remain.
    pub fn parse_state(tracestate: &str) -> Option<Arc<str>> {
        let entries = tracestate.split(',').map(|entry| entry.trim_matches([' ', '\t']));
        let mut entries: Vec<_> =
            entries.filter(|entry| !entry.is_empty()).take(ENTRIES_MAX + 1).collect();
        if entries.len() > ENTRIES_MAX || !entries.iter().all(|entry| is_valid(entry)) {
            return None;
        }
        while entries.iter().map(|entry| entry.len() + 1).sum::<usize>() > BYTES_MAX + 1 {
            let long = entries.iter().rposition(|entry| entry.len() > LONG_ENTRY_BYTES);
            entries.remove(long.unwrap_or(entries.len() - 1));
        }
        (!entries.is_empty()).then(|| entries.join(",").into())
    }
}

fn is_valid(entry: &str) -> bool {
    let Some((key, value)) = entry.split_once('=') else { return false };
    let is_plain = |char: char| char.is_ascii_lowercase() || char.is_ascii_digit();
    [key, value].iter().all(|part| (1..=256).contains(&part.len()))
        && key.starts_with(is_plain)
        && key.chars().all(|char| is_plain(char) || "_-*/@".contains(char))
        && value.chars().all(|char| matches!(char, ' '..='~') && char != '=')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> String {
        TraceContext::parse_state(text).as_deref().unwrap_or("none").to_owned()
    }

    #[test]
    fn a_state_is_valid_as_a_whole_or_dropped() {
        assert_eq!(parse("ot=th:8;rv:1 ,,\t7a@nr= b"), "ot=th:8;rv:1,7a@nr= b");
        for bad in
            [" , ", "a=1,b", "A=1", "@a=1", "a=", "a=b=c", "a=ü", "a=1\r\n", &"a=1,".repeat(33)]
        {
            assert_eq!(parse(bad), "none", "{bad}");
        }
    }

    #[test]
    fn long_entries_are_left_out_first_and_then_the_last_ones() {
        let entry = |key: char, bytes: usize| format!("{key}={}", "x".repeat(bytes - 2));
        let kept = [entry('b', 128), entry('c', 128), entry('d', 128), entry('e', 125)].join(",");
        assert_eq!(parse(&format!("{},{kept},f=1", entry('a', 129))), kept);
    }
}
