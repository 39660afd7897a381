//! Reads environment variables into typed values, with errors that name the variable.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use jiff::SignedDuration;

use crate::trimmed;

/// The quotes of shells and files, and the typographic ones of web pages.
const QUOTES: [char; 6] = ['"', '\'', '“', '”', '‘', '’'];

const IN_QUOTES: &str = "it is in quotes: remove them. Only a shell removes them, and no shell reads the \
                         file of `docker run --env-file`";
const HAS_COMMENT: &str = "it ends with a comment: put the comment on a line of its own. Docker and systemd \
                           take a `#` within a line for a part of the value";
const NOT_EXPANDED: &str = "no shell expands the `~` or `$` in it: write the whole path";
const NOT_UNICODE: &str = "it is not Unicode: write it in UTF-8";
const NO_URL: &str = "it must be a path, such as /data, and not a URL";
const BLANK_SECRET: &str = "it is blank: set a secret, or unset the variable";
const IS_THERE: &str = "a file or directory with exactly this name exists, including quotes, blanks and line \
                        ends: move it to the intended path, and write that path without them";

/// Environment variables, with the same rules for all.
///
/// A blank variable counts as unset, except that a blank secret is an error. Blanks and line ends around a
/// value are ignored. Values in quotes or with a comment, paths that a shell should have expanded, and values that are not
/// Unicode are errors.
///
/// ```
/// use catga_host::Environment;
///
/// let variables = Environment::from_iter([("BACKUP_DIR", " "), ("DATA_DIR", "/data\n"), ("PORT", "'80'")]);
/// assert_eq!(variables.path("BACKUP_DIR"), Ok(None));
/// assert_eq!(variables.path("DATA_DIR"), Ok(Some("/data".into())));
/// assert!(variables.port().is_err_and(|error| error.to_string().contains("PORT is `'80'`: ")));
/// ```
#[derive(Clone)]
pub struct Environment(Source);

#[derive(Clone)]
enum Source {
    Process,
    Given(BTreeMap<String, OsString>),
}

/// An invalid environment variable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VariableError {
    /// Its name.
    pub name: &'static str,
    /// Its value; empty for a secret.
    pub value: String,
    /// What is wrong, or what it must be.
    pub expected: &'static str,
}

impl Environment {
    /// The variables of this process.
    pub fn of_process() -> Self {
        Self(Source::Process)
    }

    /// True if the variable has a value that is not blank.
    pub fn is_set(&self, name: &str) -> bool {
        self.find(name).is_some_and(|value| !trimmed(&value.to_string_lossy()).is_empty())
    }

    /// True if the variable exists, also with a blank value. A blank value configures an empty list.
    pub fn contains(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    /// The value of a variable.
    ///
    /// # Errors
    /// When the value is in quotes, ends with a comment, or is not Unicode.
    pub fn text(&self, name: &'static str) -> Result<Option<String>, VariableError> {
        let Some(value) = self.find(name) else { return Ok(None) };
        let wrong = |value, expected| Err(VariableError { name, value, expected });
        let value = match value.into_string() {
            Ok(value) => value,
            Err(value) => return wrong(value.to_string_lossy().into_owned(), NOT_UNICODE),
        };
        match trimmed(&value) {
            "" => Ok(None),
            quoted if quoted.starts_with(QUOTES) => wrong(quoted.to_owned(), IN_QUOTES),
            // An existing path is accepted: it may hold data.
            text if has_comment(text) && !Path::new(text).exists() => {
                wrong(text.to_owned(), HAS_COMMENT)
            }
            text => Ok(Some(text.to_owned())),
        }
    }

    /// The path in a variable.
    ///
    /// # Errors
    /// As for [`text`](Self::text); when the value is a URL; when it has an unexpanded `~` or `$NAME`; and
    /// when a file exists under the exact value with its blanks or quotes: the trimmed path would miss that
    /// data.
    pub fn path(&self, name: &'static str) -> Result<Option<PathBuf>, VariableError> {
        let read = self.text(name);
        let written = self.find(name).unwrap_or_default();
        let is_clean = matches!(&read, Ok(Some(path)) if written == **path);
        if !is_clean && Path::new(&written).exists() {
            let value = written.to_string_lossy().escape_debug().to_string();
            return Err(VariableError { name, value, expected: IS_THERE });
        }
        match read? {
            Some(value) if is_url(&value) => Err(VariableError { name, value, expected: NO_URL }),
            Some(value) if is_unexpanded(Path::new(&value)) => {
                Err(VariableError { name, value, expected: NOT_EXPANDED })
            }
            path => Ok(path.map(PathBuf::from)),
        }
    }

    /// A secret. It may begin or end with a quote, but not be in quotes.
    ///
    /// # Errors
    /// When it is blank, in quotes or not Unicode. The error does not contain it.
    pub fn secret(&self, name: &'static str) -> Result<Option<String>, VariableError> {
        let Some(written) = self.shared_secret(name)? else { return Ok(None) };
        let secret = trimmed(&written);
        let last = secret.chars().next_back().filter(|last| QUOTES.contains(last));
        if secret.len() > 1 && last.is_some_and(|quote| secret.starts_with(quote)) {
            return Err(VariableError { name, value: String::new(), expected: IN_QUOTES });
        }
        Ok(Some(secret.to_owned()))
    }

    /// A secret verbatim, including surrounding blanks and quotes. Use it when several programs
    /// must derive proofs from the same bytes.
    ///
    /// # Errors
    /// When it is blank or not Unicode. The error does not contain it.
    pub fn shared_secret(&self, name: &'static str) -> Result<Option<String>, VariableError> {
        let hidden = |expected| VariableError { name, value: String::new(), expected };
        let Some(written) = self.find(name) else { return Ok(None) };
        match written.into_string() {
            Ok(written) if trimmed(&written).is_empty() => Err(hidden(BLANK_SECRET)),
            Ok(written) => Ok(Some(written)),
            Err(_) => Err(hidden(NOT_UNICODE)),
        }
    }

    /// Parses the value of a variable.
    ///
    /// # Errors
    /// As for [`text`](Self::text), and when the value cannot be parsed: the error then says `expected`.
    pub fn parse<T: FromStr>(
        &self,
        name: &'static str,
        expected: &'static str,
    ) -> Result<Option<T>, VariableError> {
        let Some(value) = self.text(name)? else { return Ok(None) };
        match value.parse() {
            Ok(parsed) => Ok(Some(parsed)),
            Err(_) => Err(VariableError { name, value, expected }),
        }
    }

    /// A duration: a number of seconds, or numbers with units, such as `0.5`, `500ms` or `1m 30s`.
    ///
    /// # Errors
    /// As for [`parse`](Self::parse).
    pub fn duration(
        &self,
        name: &'static str,
        expected: &'static str,
    ) -> Result<Option<Duration>, VariableError> {
        Ok(self.parse::<FlexibleDuration>(name, expected)?.map(|duration| duration.0))
    }

    /// The items of a variable, which are separated by commas, blanks or line ends.
    ///
    /// # Errors
    /// As for [`text`](Self::text).
    pub fn list(&self, name: &'static str) -> Result<Vec<String>, VariableError> {
        let text = self.text(name)?.unwrap_or_default();
        let items = text.split(|c: char| c == ',' || c.is_whitespace());
        Ok(items.filter(|item| !item.is_empty()).map(ToOwned::to_owned).collect())
    }

    /// The port to listen on, `PORT`.
    ///
    /// # Errors
    /// When it is invalid.
    pub fn port(&self) -> Result<Option<u16>, VariableError> {
        self.parse("PORT", "it must be a port number from 0 to 65535, such as 5001")
    }

    /// The address to listen on, `BIND`. An IPv6 address may be in brackets, as in a URL. `localhost`
    /// counts as unset, because it is the default.
    ///
    /// # Errors
    /// When it is invalid.
    pub fn bind(&self) -> Result<Option<IpAddr>, VariableError> {
        let expected = "it must be an IP address, such as 127.0.0.1, or 0.0.0.0 for all";
        if self.text("BIND")?.is_some_and(|bind| bind.eq_ignore_ascii_case("localhost")) {
            return Ok(None);
        }
        Ok(self.parse::<Bracketed>("BIND", expected)?.map(|Bracketed(ip)| ip))
    }

    fn find(&self, name: &str) -> Option<OsString> {
        match &self.0 {
            Source::Process => std::env::var_os(name),
            Source::Given(variables) => variables.get(name).cloned(),
        }
    }
}

fn has_comment(text: &str) -> bool {
    text.contains(" #") || text.contains("\t#")
}

/// True if `value` is a URL such as `file:///data` and no existing path.
fn is_url(value: &str) -> bool {
    let scheme = value.split_once("://").map_or("", |(scheme, _)| scheme);
    let is_scheme = scheme.starts_with(|c: char| c.is_ascii_alphabetic())
        && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
    is_scheme && !Path::new(value).exists()
}

/// True if a shell would expand a part of `path` that does not exist literally.
fn is_unexpanded(path: &Path) -> bool {
    if path.starts_with("~") {
        return !Path::new("~").exists();
    }
    let there = path.ancestors().find(|part| part.exists());
    let rest = there.and_then(|there| path.strip_prefix(there).ok()).unwrap_or(path);
    let is_name =
        |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() || "_{(".contains(c));
    rest.to_string_lossy().split('$').skip(1).any(is_name)
}

struct FlexibleDuration(Duration);

impl FromStr for FlexibleDuration {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
            let seconds = text.parse().map_err(drop)?;
            return Duration::try_from_secs_f64(seconds).map(Self).map_err(drop);
        }
        let signed = text.parse::<SignedDuration>().map_err(drop)?;
        signed.try_into().map(Self).map_err(drop)
    }
}

struct Bracketed(IpAddr);

impl FromStr for Bracketed {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let inner = text.strip_prefix('[').and_then(|text| text.strip_suffix(']'));
        match inner {
            Some(inner) => inner.parse().map(|ip| Self(IpAddr::V6(ip))).map_err(drop),
            None => text.parse().map(Self).map_err(drop),
        }
    }
}

impl<N: Into<String>, V: Into<OsString>> FromIterator<(N, V)> for Environment {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(variables: I) -> Self {
        let given = variables.into_iter().map(|(name, value)| (name.into(), value.into()));
        Self(Source::Given(given.collect()))
    }
}

impl fmt::Debug for Environment {
    /// Omits the values, because some are secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Source::Process => f.write_str("Environment(of the process)"),
            Source::Given(variables) => f.debug_set().entries(variables.keys()).finish(),
        }
    }
}

impl fmt::Display for VariableError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, value, expected } = self;
        match value.as_str() {
            "" => write!(f, "the environment variable {name}: {expected}"),
            value => write!(f, "the environment variable {name} is `{value}`: {expected}"),
        }
    }
}

impl std::error::Error for VariableError {}
