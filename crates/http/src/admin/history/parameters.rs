//! Reads and checks the query parameters of the routes for operators.

use axum::http::request::Parts;
use catga_runtime::{At, HistoryCursor};
use catga_vocabulary::{Position, Timestamp};

use super::{NextPage, Rejection};
use crate::base::invalid::Invalid;
use crate::request::query_string::not_utf8;
use crate::request::spelling::is_alike;

/// The query string of a request. Unknown parameters are rejected, since ignoring a misspelled filter would silently
/// change the result.
#[derive(Clone)]
pub(crate) struct Parameters {
    /// An empty value counts as absent, since forms send empty values.
    given: Vec<(String, String)>,
    /// The names of the parameters that are not UTF-8.
    not_utf8: Vec<String>,
    /// The parameter names that the route accepts.
    known: Vec<&'static str>,
    invalid: Vec<Invalid>,
}

impl Parameters {
    pub(super) fn of(request: &Parts) -> Self {
        Self::read(request, str::trim)
    }

    /// Keeps the blanks around values, which may belong to a name.
    pub(crate) fn untrimmed(request: &Parts) -> Self {
        Self::read(request, |value| value)
    }

    fn read(request: &Parts, trim: fn(&str) -> &str) -> Self {
        let query = request.uri.query().unwrap_or_default();
        let given = form_urlencoded::parse(query.as_bytes());
        let given = given.map(|(name, value)| (name.into_owned(), trim(&value).to_owned()));
        let not_utf8 = not_utf8(query).map(String::from).collect();
        Self { given: given.collect(), not_utf8, known: Vec::new(), invalid: Vec::new() }
    }

    /// Returns the invalid values. Ignores unknown parameters unless they are misspelt, as query routes do.
    pub(crate) fn into_invalid(mut self) -> Vec<Invalid> {
        for (name, _) in &self.given {
            let meant = self.known.iter().find(|known| **known != name && is_alike(known, name));
            self.invalid.extend(meant.map(|known| Invalid::misspelt(name, known)));
        }
        self.invalid
    }

    /// All values of a parameter.
    pub(in crate::admin) fn texts(&mut self, name: &'static str) -> Vec<String> {
        self.known.push(name);
        if self.not_utf8.iter().any(|given| given == name) {
            self.invalid.push(Invalid::not_utf8(name));
        }
        let given = self.given.iter().filter(|(given, value)| given == name && !value.is_empty());
        given.map(|(_, value)| value.clone()).collect()
    }

    /// The value of a parameter that may be given once.
    pub(in crate::admin) fn text(&mut self, name: &'static str) -> Option<String> {
        let mut texts = self.texts(name);
        texts.dedup();
        if let [first, other, ..] = &*texts {
            let why = format!("is given twice, as `{first}` and as `{other}`");
            self.invalid.push(Invalid::field(name, why));
        }
        texts.into_iter().next()
    }

    pub(crate) fn one<T>(
        &mut self,
        name: &'static str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<T> {
        let parsed = parse(&self.text(name)?);
        parsed.map_err(|why| self.invalid.push(Invalid::field(name, why))).ok()
    }

    /// A number from 1 to `most`.
    pub(in crate::admin) fn up_to(&mut self, name: &'static str, most: u64) -> Option<u64> {
        self.one(name, |text| {
            let number = text.trim().parse().ok().filter(|number| (1..=most).contains(number));
            number.ok_or_else(|| format!("expected a number from 1 to {most}, got `{text}`"))
        })
    }

    /// As [`text`](Self::text), for a parameter whose value may be empty.
    pub(in crate::admin) fn text_or_empty(&mut self, name: &'static str) -> Option<String> {
        self.text(name)
            .or_else(|| self.given.iter().any(|(given, _)| given == name).then(String::new))
    }

    /// True for `?name`, `?name=true` and `?name=1`.
    pub(in crate::admin) fn flag(&mut self, name: &'static str) -> bool {
        let parse = |text: &str| match &*text.to_ascii_lowercase() {
            "true" | "1" | "yes" => Ok(true),
            "false" | "0" | "no" => Ok(false),
            _ => Err(format!("expected `true` or `false`, got `{text}`")),
        };
        let is_given = self.given.iter().any(|(given, _)| given == name);
        let has_value = self.given.iter().any(|(given, value)| given == name && !value.is_empty());
        self.one(name, parse).unwrap_or(is_given && !has_value)
    }

    /// The state that `version`, `position` or `time` asks for.
    pub(super) fn state_point(&mut self) -> Result<At, Rejection> {
        let version = self.one("version", version).map(At::Version);
        let position = self.one("position", position).map(At::Position);
        let time = self.one("time", time).map(At::Time);
        let mut points = [version, position, time].into_iter().flatten();
        match (points.next(), points.next()) {
            (None, _) => Ok(At::Latest),
            (Some(at), None) => Ok(at),
            _ => Err(Rejection::invalid("version", "give one of `version`, `position` and `time`")),
        }
    }

    /// Rejects the request if a parameter is invalid or unknown.
    pub(in crate::admin) fn finish(mut self) -> Result<NextPage, Rejection> {
        for (name, _) in &self.given {
            if !self.known.contains(&name.as_str()) {
                let why = match &*self.known {
                    [] => "is unknown: there are no parameters here".to_owned(),
                    known => format!("is unknown: the parameters here are {}", known.join(", ")),
                };
                self.invalid.push(Invalid::field(name.as_str(), why));
            }
        }
        if self.invalid.is_empty() {
            Ok(NextPage(self.given))
        } else {
            Err(Rejection::Invalid(self.invalid))
        }
    }
}

/// A version, a position or a time.
pub(super) struct Point(pub(super) At);

impl Point {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        // A date also parses as a position, but no incarnation has so few digits.
        let at = match text {
            _ if text.bytes().all(|byte| byte.is_ascii_digit()) => At::Version(version(text)?),
            _ if is_date(text) || text.contains(':') => At::Time(time(text)?),
            _ => At::Position(text.parse().map_err(|_| {
                format!(
                    "expected a version such as `7`, a position such as `1a2b-0-ff`, or a time such as \
                     `2026-11-21T09:30:00Z`, got `{text}`"
                )
            })?),
        };
        Ok(Self(at))
    }
}

pub(super) fn version(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("expected a version such as `7`, got `{text}`"))
}

fn position(text: &str) -> Result<Position, String> {
    text.parse().map_err(|error| format!("`{text}` is {error}"))
}

pub(crate) fn cursor(text: &str) -> Result<HistoryCursor, String> {
    text.trim().parse().map_err(|error| format!("`{text}` is {error}"))
}

pub(crate) fn limit(text: &str) -> Result<usize, String> {
    let limit = text.parse().ok().filter(|limit| (1..=1000).contains(limit));
    limit.ok_or_else(|| format!("expected a number from 1 to 1000, got `{text}`"))
}

/// A time in RFC 3339, or a day, which begins at midnight UTC.
pub(in crate::admin) fn time(text: &str) -> Result<Timestamp, String> {
    // A plus in a query string is a space.
    let whole = if is_date(text) { format!("{text}T00:00:00Z") } else { text.replace(' ', "+") };
    whole.parse().map_err(|error| format!("`{text}` is {error}"))
}

fn is_date(text: &str) -> bool {
    let shape = |(index, byte): (usize, u8)| match index {
        4 | 7 => byte == b'-',
        _ => byte.is_ascii_digit(),
    };
    text.len() == 10 && text.bytes().enumerate().all(shape)
}
