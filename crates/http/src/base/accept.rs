//! Chooses the media type and the coding that a client prefers (RFC 9110, 12.5).

#[cfg(test)]
mod fuzz;

use std::cmp::Reverse;

use axum::http::HeaderMap;
use axum::http::header::{ACCEPT, ACCEPT_ENCODING};

use crate::base::list;

/// The index of the offer that the client prefers; None if it accepts none of them.
///
/// An offer is a whole `Content-Type`, and the first one is the default. Among equal weights the more specific range
/// wins, and then the one that the client names first.
pub(crate) fn preferred(request: &HeaderMap, offers: &[&str]) -> Option<usize> {
    let ranges = || list::items(request, ACCEPT).filter(|range| name(range).contains('/'));
    if ranges().next().is_none() {
        return Some(0);
    }
    let ranked = offers.iter().enumerate().filter_map(|(index, offer)| {
        let matches = ranges().enumerate().filter_map(|(at, range)| {
            Some((specificity(range, offer)?, weight(range), Reverse(at)))
        });
        let (specificity, weight, at) = matches.max()?;
        (weight > 0).then_some((weight, specificity, at, Reverse(index)))
    });
    ranked.max().map(|(.., Reverse(index))| index)
}

/// True if the client takes a body in gzip.
pub(crate) fn takes_gzip(request: &HeaderMap) -> bool {
    let weight_of = |names: &[&str]| {
        let is_named =
            |item: &&str| names.iter().any(|known| name(item).eq_ignore_ascii_case(known));
        list::items(request, ACCEPT_ENCODING).filter(is_named).map(weight).max()
    };
    weight_of(&["gzip", "x-gzip"]).or_else(|| weight_of(&["*"])).is_some_and(|weight| weight > 0)
}

/// How many parts of the type and how many parameters of `offer` the range names; None if it excludes the offer.
///
/// A parameter that the offer lacks does not exclude it: clients add `charset` to JSON, and `escaping` to metrics.
fn specificity(range: &str, offer: &str) -> Option<(u8, usize)> {
    let (kind, _) = name(offer).split_once('/')?;
    let parts = match name(range).split_once('/')? {
        ("*", "*") => 0,
        (wanted, "*") if wanted.eq_ignore_ascii_case(kind) => 1,
        _ if name(range).eq_ignore_ascii_case(name(offer)) => 2,
        _ => return None,
    };
    let mut equal = 0;
    for (key, own) in parameters(offer) {
        match parameter(range, key) {
            Some(wanted) if wanted.eq_ignore_ascii_case(own) => equal += 1,
            Some(_) => return None,
            None => {}
        }
    }
    Some((parts, equal))
}

/// In thousandths. An invalid weight counts as none.
fn weight(item: &str) -> u16 {
    let given = parameter(item, "q").and_then(|weight| weight.parse::<f32>().ok());
    given
        .filter(|weight| (0.0..=1.0).contains(weight))
        .map_or(1000, |weight| (weight * 1000.0).round() as u16)
}

fn name(item: &str) -> &str {
    item.split(';').next().unwrap_or_default().trim()
}

fn parameter<'a>(item: &'a str, key: &str) -> Option<&'a str> {
    parameters(item).find(|(known, _)| known.eq_ignore_ascii_case(key)).map(|(_, value)| value)
}

fn parameters(item: &str) -> impl Iterator<Item = (&str, &str)> {
    let pairs = list::split(item.as_bytes(), b';').skip(1).filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.trim(), value.trim().trim_matches('"')))
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    fn headers(name: &HeaderName, lines: &str) -> HeaderMap {
        lines.lines().map(|line| (name.clone(), line.parse().expect("a value"))).collect()
    }

    #[test]
    fn the_weight_of_the_most_specific_range_decides() {
        let json = Some(0);
        let stream = Some(1);
        for (accept, expected) in [
            ("", json),
            (" , nonsense", json),
            ("*/*", json),
            ("text/html, *; q=.2, */*; q=.2", json),
            ("application/json, text/event-stream", json),
            ("application/json\ntext/event-stream", json),
            ("text/event-stream;q=0.9\napplication/json; charset=utf-8", json),
            ("text/event-stream ; Q=0, */*", json),
            ("text/event-stream;q=0.001, application/*;q=0.002", json),
            ("text/event-streams, */*;q=0.1", json),
            (r#"a/b;c="\",text/event-stream,", */*;q=0.1"#, json),
            ("TEXT/Event-Stream", stream),
            ("text/event-stream, application/json", stream),
            ("*/*, text/event-stream", stream),
            ("application/json;q=0.5, text/*", stream),
            ("application/json;q=0, */*", stream),
            ("text/*, text/event-stream;q=0", None),
            ("image/png", None),
        ] {
            let offers = ["application/json", "text/event-stream"];
            assert_eq!(preferred(&headers(&ACCEPT, accept), &offers), expected, "{accept}");
        }
    }

    #[test]
    fn only_the_parameters_of_an_offer_must_be_equal() {
        let offers = ["a/b; version=1", "a/b; version=2"];
        for (accept, expected) in [
            ("a/b; version=\"2\"; escaping=dots", Some(1)),
            ("a/b; version=1; q=0.2, a/b; q=0.5", Some(1)),
            ("a/b; version=3", None),
        ] {
            assert_eq!(preferred(&headers(&ACCEPT, accept), &offers), expected, "{accept}");
        }
    }

    #[test]
    fn gzip_is_taken_by_its_name_or_by_a_wildcard() {
        for taken in ["br, GZIP;q=0.1", "br\nx-gzip", "*", "*;q=0, gzip"] {
            assert!(takes_gzip(&headers(&ACCEPT_ENCODING, taken)), "{taken}");
        }
        for refused in ["", "identity", "gzip; Q=0.0", "*, gzip;q=0", "*;q=0"] {
            assert!(!takes_gzip(&headers(&ACCEPT_ENCODING, refused)), "{refused}");
        }
    }
}
