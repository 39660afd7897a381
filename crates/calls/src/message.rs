use std::borrow::Cow;
use std::fmt::{self, Write};
use std::ops::Range;

use bytes::Bytes;
use percent_encoding::{CONTROLS, utf8_percent_encode};

/// A request to another application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallRequest {
    /// The name of the command or the query.
    pub name: String,
    /// Its [headers](crate::header).
    pub headers: Headers,
    /// The encoded message.
    pub body: Bytes,
}

/// The response to a [`CallRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallResponse {
    /// A status of HTTP.
    pub status: u16,
    /// Its [headers](crate::header).
    pub headers: Headers,
    /// The encoded reply, or a problem document.
    pub body: Bytes,
}

/// Headers whose names are compared without their case. All values are printable ASCII.
#[derive(Clone, Default)]
pub struct Headers {
    /// All names and values, so that a header needs no allocation of its own.
    text: String,
    /// Where each name and its value are in the text.
    entries: Vec<(Range<usize>, Range<usize>)>,
}

/// The most headers that are taken from a transport. A call has fewer than 20.
const HEADERS_MAX: usize = 128;

/// The bytes and the number of the headers of a usual call.
const USUAL: (usize, usize) = (384, 10);

impl Headers {
    /// The headers that a transport has received. Of two with one name, the later one counts.
    pub fn received<'a>(all: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut headers = Self::default();
        all.into_iter().take(HEADERS_MAX).for_each(|(name, value)| headers.put(name, &value));
        headers
    }

    /// Sets a header. Control characters and those outside of ASCII are percent-encoded.
    pub fn set(&mut self, name: impl Into<Cow<'static, str>>, value: impl fmt::Display) {
        self.put(&name.into(), &value);
    }

    fn put(&mut self, name: &str, value: &dyn fmt::Display) {
        if self.entries.is_empty() {
            self.text.reserve(USUAL.0);
            self.entries.reserve(USUAL.1);
        }
        let start = self.text.len();
        write!(self.text, "{value}").expect("a String takes any text");
        if !self.text.as_bytes()[start..].iter().all(|byte| (b' '..=b'~').contains(byte)) {
            let raw = self.text.split_off(start);
            self.text.extend(utf8_percent_encode(&raw, CONTROLS));
        }
        let value = start..self.text.len();
        match self.index_of(name) {
            Some(index) => self.entries[index].1 = value,
            None => {
                self.text.push_str(name);
                self.entries.push((value.end..self.text.len(), value));
            }
        }
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        self.entries.iter().position(|(other, _)| {
            other.len() == name.len() && self.text[other.clone()].eq_ignore_ascii_case(name)
        })
    }

    /// The value of a header, without blanks around it.
    pub fn get(&self, name: &str) -> Option<&str> {
        Some(self.text[self.entries[self.index_of(name)?].1.clone()].trim())
    }

    /// All names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let entries = self.entries.iter().cloned();
        entries.map(|(name, value)| (&self.text[name], &self.text[value]))
    }
}

impl PartialEq for Headers {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Headers {}

impl fmt::Debug for Headers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<N: Into<String>, V: fmt::Display> FromIterator<(N, V)> for Headers {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(all: I) -> Self {
        let mut headers = Self::default();
        all.into_iter().take(HEADERS_MAX).for_each(|(name, value)| headers.set(name.into(), value));
        headers
    }
}
