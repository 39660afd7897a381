//! Compares the cookies of a request with those that its response sets.

use axum::http::HeaderMap;
use axum::http::header::{COOKIE, SET_COOKIE};

/// The names and values of the cookies that `response` sets, except those that it removes.
pub(super) fn set_by(response: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let lines = response.get_all(SET_COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    lines
        .filter(|line| {
            !line.split(';').any(|attribute| attribute.trim().eq_ignore_ascii_case("max-age=0"))
        })
        .filter_map(|line| line.split(';').next()?.trim().split_once('='))
        .filter(|(_, value)| !value.is_empty())
}

/// The names of the cookies of `request` to which `response` gives a new value.
pub(super) fn rotated<'a>(request: &HeaderMap, response: &'a HeaderMap) -> Vec<&'a str> {
    let sent = || {
        let lines = request.get_all(COOKIE).into_iter().filter_map(|line| line.to_str().ok());
        lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='))
    };
    set_by(response)
        .filter(|(name, _)| sent().any(|(sent_name, _)| sent_name == *name))
        .filter(|new| !sent().any(|old| old == *new))
        .map(|(name, _)| name)
        .collect()
}
