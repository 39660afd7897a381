//! The kinds of settings. Each has a parser, and rules for the loader.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use catga_host::{Environment, VariableError, trimmed};

use crate::Setting;

pub(crate) const TIME: &str = "it must be a time with a unit up to hours, such as 500ms, 5s or 48h";
pub(crate) const SWITCH: &str = "it must be true or false";
pub(crate) const BYTES: &str = "it must be a number of bytes, such as 4096, 64KiB or 32MiB";

/// Parses the variable with this name.
pub(crate) type Parse<T> = fn(&Environment, &'static str) -> Result<Option<T>, VariableError>;

#[cfg_attr(not(feature = "loader"), allow(dead_code, reason = "the loader checks the range"))]
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ValueKind {
    #[default]
    Text,
    Path,
    List,
    /// A whole number with this minimum and maximum.
    Number(u64, u64),
    /// A whole number above 0, or else an [age](Setting::age).
    NumberOrAge,
    Bytes,
    Time,
    /// A secret. A blank value is an error.
    Secret,
    /// Addresses of servers, which may contain passwords.
    Connection,
}

#[derive(Default)]
pub(crate) struct Declaration {
    pub(crate) path: &'static str,
    pub(crate) variable: &'static str,
    #[cfg_attr(not(feature = "loader"), allow(dead_code, reason = "it has the loader's rules"))]
    pub(crate) kind: ValueKind,
    /// Empty if there is no default, or if it depends on other settings.
    pub(crate) default: &'static str,
    /// True if a blank value is an error, because the setting protects the node.
    pub(crate) is_protection: bool,
    #[cfg_attr(not(test), allow(dead_code, reason = "a test writes the manual"))]
    pub(crate) meaning: &'static str,
}

/// Builds the declaration of a setting.
pub(crate) struct Kind<T>(Declaration, Parse<T>);

impl<T: Clone> Kind<T> {
    fn new(kind: ValueKind, parse: Parse<T>) -> Self {
        Self(Declaration { kind, ..Declaration::default() }, parse)
    }

    /// Names the variable, in place of `CATGA__SECTION__NAME`. A name without `__` is a short name.
    pub(crate) fn variable(self, name: &'static str) -> Self {
        Self(Declaration { variable: name, ..self.0 }, self.1)
    }

    pub(crate) fn default(self, default: &'static str) -> Self {
        Self(Declaration { default, ..self.0 }, self.1)
    }

    pub(crate) fn never_blank(self) -> Self {
        Self(Declaration { is_protection: true, ..self.0 }, self.1)
    }

    #[inline(never)]
    pub(crate) fn declare(self, prefix: &str, name: &str, meaning: &'static str) -> Setting<T> {
        Setting::unset(self.0.complete(prefix, name, meaning), self.1)
    }
}

impl Declaration {
    /// Runs once in a process, so the declaration may leak.
    fn complete(mut self, prefix: &str, name: &str, meaning: &'static str) -> &'static Self {
        let path = format!("{prefix}{}", name.trim_start_matches("r#")).leak();
        if self.variable.is_empty() {
            self.variable = format!("CATGA__{}", path.replace('.', "__").to_uppercase()).leak();
        }
        Box::leak(Box::new(Self { path, meaning, ..self }))
    }
}

pub(crate) fn one_variable(name: &str, value: &str) -> Environment {
    Environment::from_iter([(name, value)])
}

pub(crate) fn text() -> Kind<String> {
    Kind::new(ValueKind::Text, Environment::text)
}

/// Any text. The component logs an invalid value, and the node still starts.
pub(crate) fn unchecked() -> Kind<String> {
    Kind::new(ValueKind::Text, |from, name| {
        Ok(from.text(name).unwrap_or_else(|wrong| Some(wrong.value)))
    })
}

pub(crate) fn path() -> Kind<PathBuf> {
    Kind::new(ValueKind::Path, Environment::path)
}

/// A directory, or the URL of a bucket.
pub(crate) fn location() -> Kind<PathBuf> {
    Kind::new(ValueKind::Path, |from, name| {
        let written = from.text(name).unwrap_or_else(|wrong| Some(wrong.value)).unwrap_or_default();
        let is_bucket = ["s3:", "S3:", "s3//"].iter().any(|start| written.starts_with(*start));
        if !written.contains("://") && !is_bucket {
            return from.path(name);
        }
        if written.contains(['@', '?']) {
            let expected = "it must have no credentials and no query: use the variables AWS_*";
            return Err(VariableError { name, value: String::new(), expected });
        }
        // Reports quotes and comments.
        from.text(name)?;
        let expected = match written.strip_prefix("s3://") {
            Some(rest) if rest.contains('$') => {
                "no shell expands the `$` in it: write the whole URL"
            }
            Some(rest) if rest.starts_with(char::is_alphanumeric) => {
                return Ok(Some(written.into()));
            }
            _ => "it must be a path, such as /backups, or s3://BUCKET/PREFIX",
        };
        Err(VariableError { name, value: written, expected })
    })
}

pub(crate) fn list() -> Kind<Vec<String>> {
    Kind::new(ValueKind::List, |from, name| from.list(name).map(Some))
}

/// A list that stays one text. Only commas separate its items, which may have blanks.
pub(crate) fn alternatives() -> Kind<String> {
    Kind::new(ValueKind::List, Environment::text)
}

pub(crate) fn time() -> Kind<Duration> {
    Kind::new(ValueKind::Time, |from, name| from.duration(name, TIME))
}

pub(crate) fn positive_time() -> Kind<Duration> {
    Kind::new(ValueKind::Time, |from, name| match from.duration(name, TIME)? {
        Some(Duration::ZERO) => {
            Err(VariableError { name, value: "0".into(), expected: "it must be a time above 0" })
        }
        time => Ok(time),
    })
}

pub(crate) fn bytes() -> Kind<usize> {
    Kind::new(ValueKind::Bytes, |from, name| parsed(from, name, parse_bytes, BYTES))
}

pub(crate) fn number<T: Clone + FromStr>(min: u64, max: u64) -> Kind<T> {
    Kind::new(ValueKind::Number(min, max), |from, name| from.parse(name, "it must be a number"))
}

pub(crate) fn count<T: Clone + FromStr>() -> Kind<T> {
    number(0, i32::MAX as u64)
}

pub(crate) fn positive<T: Clone + FromStr>() -> Kind<T> {
    let kind = ValueKind::Number(1, i32::MAX as u64);
    Kind::new(kind, |from, name| from.parse(name, "it must be a number above 0"))
}

/// The value is the number. An age leaves it unset, and is found by [`Setting::age`].
pub(crate) fn number_or_age() -> Kind<NonZeroUsize> {
    Kind::new(ValueKind::NumberOrAge, |from, name| {
        if from.text(name)?.is_some_and(|text| parse_age(&text).is_some()) {
            return Ok(None);
        }
        from.parse(name, "it must be a number above 0, or an age such as 30d, 12h or 90min")
    })
}

/// Parses a time above 0, which may also be in whole days, such as `30d`.
pub(crate) fn parse_age(text: &str) -> Option<Duration> {
    // If `6m` was meant as six months, then six minutes would remove nearly all backups.
    if text.ends_with(['m', 'M']) {
        return None;
    }
    let age = match ["d", "day", "days"].iter().find_map(|unit| text.strip_suffix(*unit)) {
        Some(days) => Duration::from_hours(24).checked_mul(days.trim_end().parse().ok()?)?,
        None => parse_duration(text)?,
    };
    (!age.is_zero()).then_some(age)
}

pub(crate) fn port() -> Kind<u16> {
    Kind::new(ValueKind::Number(0, 65_535), |from, _| from.port()).variable("PORT")
}

/// `localhost` is no value.
pub(crate) fn bind() -> Kind<IpAddr> {
    Kind::new(ValueKind::Text, |from, _| from.bind()).variable("BIND")
}

pub(crate) fn secret() -> Kind<String> {
    Kind::new(ValueKind::Secret, Environment::secret)
}

/// A secret with its blanks and quotes.
pub(crate) fn shared_secret() -> Kind<String> {
    Kind::new(ValueKind::Secret, Environment::shared_secret)
}

/// A secret that counts as unset if its variable is blank.
pub(crate) fn connection() -> Kind<String> {
    Kind::new(
        ValueKind::Connection,
        |from, name| if from.is_set(name) { from.secret(name) } else { Ok(None) },
    )
}

pub(crate) fn switch() -> Kind<bool> {
    Kind::new(ValueKind::Text, |from, name| parsed(from, name, parse_switch, SWITCH))
}

pub(crate) fn parse_switch(text: &str) -> Option<bool> {
    match &*text.to_ascii_lowercase() {
        "true" | "on" | "yes" | "1" => Some(true),
        "false" | "off" | "no" | "0" => Some(false),
        _ => None,
    }
}

/// A URL with the place of a trace id.
pub(crate) fn trace_url() -> Kind<String> {
    Kind::new(ValueKind::Text, |from, name| {
        let parse = |url: &str| (is_web_url(url) && url.contains("{trace}")).then(|| url.into());
        let expected =
            "it must be a URL with `{trace}`, such as https://jaeger.example/trace/{trace}";
        parsed(from, name, parse, expected)
    })
}

/// A list of `NAME=URL`.
pub(crate) fn links() -> Kind<BTreeMap<String, String>> {
    Kind::new(ValueKind::List, |from, name| {
        let expected =
            "each link must be NAME=URL, such as bank=https://bank.example/cluster/dashboard/";
        let mut links = BTreeMap::new();
        for link in from.list(name)? {
            match link.split_once('=').filter(|(to, url)| !to.is_empty() && is_web_url(url)) {
                Some((to, url)) => links.insert(to.to_owned(), url.to_owned()),
                None => return Err(VariableError { name, value: link, expected }),
            };
        }
        Ok(Some(links))
    })
}

/// A page may link to such a URL, since it runs no script.
fn is_web_url(url: &str) -> bool {
    url.starts_with("https://") || url.starts_with("http://")
}

/// The server that stores a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalKind {
    /// JetStream of NATS.
    JetStream,
    /// Redis or Valkey.
    Redis,
    /// PostgreSQL.
    Postgres,
    /// MongoDB.
    Mongo,
}

pub(crate) fn journal() -> Kind<JournalKind> {
    Kind::new(ValueKind::Text, |from, name| {
        let parse = |text: &str| match &*text.to_ascii_lowercase() {
            "jetstream" | "nats" => Some(JournalKind::JetStream),
            "redis" | "valkey" => Some(JournalKind::Redis),
            "postgres" | "postgresql" => Some(JournalKind::Postgres),
            "mongodb" | "mongo" => Some(JournalKind::Mongo),
            _ => None,
        };
        parsed(from, name, parse, "it must be jetstream, redis, postgres or mongodb")
    })
}

fn parsed<T>(
    from: &Environment,
    name: &'static str,
    parse: fn(&str) -> Option<T>,
    expected: &'static str,
) -> Result<Option<T>, VariableError> {
    let parse = |value: String| parse(&value).ok_or(VariableError { name, value, expected });
    from.text(name)?.map(parse).transpose()
}

/// Parses a duration with units, such as `500ms` or `1m 30s`. A bare number other than 0 returns None.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let time = one_variable("", text).duration("", TIME).ok()??;
    (time.is_zero() || text.contains(char::is_alphabetic)).then_some(time)
}

/// Parses a number of bytes, such as `4096`, `64KiB` or `10 MB`.
pub fn parse_bytes(text: &str) -> Option<usize> {
    let text = trimmed(text);
    let (number, unit) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let factor = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "kib" | "ki" => 1 << 10,
        "mib" | "mi" => 1 << 20,
        "gib" | "gi" => 1 << 30,
        _ => return None,
    };
    number.parse::<usize>().ok()?.checked_mul(factor)
}
