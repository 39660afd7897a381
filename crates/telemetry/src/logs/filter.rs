//! Reads `RUST_LOG`.

use tracing_subscriber::filter::Directive;

/// The default filter, if `RUST_LOG` is not set.
///
/// It hides the warnings of `openraft`, which logs each heartbeat that does not reach a member: twenty a second.
/// It hides the events of `async_nats`, which logs each attempt to reconnect.
/// It hides those of `lapin`, which logs several errors for each failure that a bridge reports and repairs.
/// It also hides the access log of HTTP requests, which `RUST_LOG=info,openraft=error` shows.
pub const FILTER: &str = "info,openraft=error,async_nats=warn,lapin=off,catga_http::access=warn";

/// Words that are often used for a level. `EnvFilter` would take them for the name of a crate, and log only
/// that crate.
const PSEUDO_LEVELS: &[&str] = &["warning", "err", "fatal", "critical", "verbose", "all", "none"];

const LEVELS: &[&str] = &["off", "error", "warn", "info", "debug", "trace"];

/// Returns true if `word` looks like a misspelled level: another name, a prefix, or one typing error.
fn is_misspelled_level(word: &str) -> bool {
    let word = word.to_ascii_lowercase();
    let resembles = |level: &&str| {
        let is_prefix = word.len() > 1 && level.starts_with(&word);
        is_prefix || has_one_typo(word.as_bytes(), level.as_bytes())
    };
    !LEVELS.contains(&&*word) && (PSEUDO_LEVELS.contains(&&*word) || LEVELS.iter().any(resembles))
}

/// Returns true if one letter is wrong, missing or added, or two adjacent letters are swapped.
fn has_one_typo(word: &[u8], level: &[u8]) -> bool {
    let same = |(a, b): &(&u8, &u8)| a == b;
    let before = word.iter().zip(level).take_while(same).count();
    let word = &word[before..];
    let level = &level[before..];
    let after = word.iter().rev().zip(level.iter().rev()).take_while(same).count();
    match (&word[..word.len() - after], &level[..level.len() - after]) {
        ([a, b], [c, d]) => (a, b) == (d, c),
        (word, level) => word.len() <= 1 && level.len() <= 1,
    }
}

/// Splits `text` into valid and invalid directives. `EnvFilter` would report invalid ones by `eprintln!`, which
/// panics if standard error fails.
pub(super) fn directives(text: &str) -> (Vec<&str>, Vec<&str>) {
    let is_valid = |directive: &&str| {
        !is_misspelled_level(directive) && directive.parse::<Directive>().is_ok()
    };
    let all = text.split(',').map(str::trim).filter(|directive| !directive.is_empty());
    let (mut valid, invalid): (Vec<_>, Vec<_>) = all.partition(is_valid);
    if !valid.is_empty() && !invalid.is_empty() {
        // Otherwise the filter might hide the warnings about invalid directives.
        valid.push("catga::logging=warn");
    }
    (valid, invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_levels_are_ignored() {
        assert_eq!(directives(FILTER).1, [""; 0]);
        assert_eq!(directives(" INFO, my_shop ,"), (vec!["INFO", "my_shop"], vec![]));
        for word in ["Warning", "inf", "ifno", "wran", "debugg", "eror", "deb", "ALL"] {
            assert_eq!(directives(word), (vec![], vec![word]));
        }
        for word in ["Trace", "off", "api", "shop", "debug_tools", "inf=debug"] {
            assert_eq!(directives(word), (vec![word], vec![]));
        }
        let both = directives("my_shop=debug,my_shop::db=loud");
        assert_eq!(both, (vec!["my_shop=debug", "catga::logging=warn"], vec!["my_shop::db=loud"]));
    }
}
