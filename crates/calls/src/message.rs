use std::borrow::Cow;
use std::fmt;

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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headers(Vec<(Cow<'static, str>, String)>);

impl Headers {
    /// Sets a header. Control characters and those outside of ASCII are percent-encoded.
    pub fn set(&mut self, name: impl Into<Cow<'static, str>>, value: impl fmt::Display) {
        let (name, mut value) = (name.into(), value.to_string());
        if let Cow::Owned(encoded) = utf8_percent_encode(&value, CONTROLS).into() {
            value = encoded;
        }
        match self.0.iter_mut().find(|(other, _)| other.eq_ignore_ascii_case(&name)) {
            Some((_, former)) => *former = value,
            None => self.0.push((name, value)),
        }
    }

    /// The value of a header, without blanks around it.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(other, _)| other.eq_ignore_ascii_case(name)).map(|(_, it)| it.trim())
    }

    /// All names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, value.as_str()))
    }
}

/// The most headers that are taken from a transport. A call has fewer than 20.
const HEADERS_MAX: usize = 128;

impl<N: Into<String>, V: fmt::Display> FromIterator<(N, V)> for Headers {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(all: I) -> Self {
        let mut headers = Self::default();
        all.into_iter().take(HEADERS_MAX).for_each(|(name, value)| headers.set(name.into(), value));
        headers
    }
}
