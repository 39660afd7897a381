use std::fmt::Write;

use serde::{Deserialize, Serialize};

/// A text file with samples of one event in one schema version. Tests of later releases check that they can
/// still read it.
///
/// `D` is a value of the text format, such as `serde_json::Value`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventFile<D: Default> {
    /// The event's name.
    pub event: String,
    /// The schema version of the payloads.
    pub version: u32,
    /// The fields that the event's type intentionally no longer reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unread: Vec<String>,
    /// One sample for each form that the events had in this version.
    pub samples: Vec<EventSample<D>>,
}

/// The payload of one event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventSample<D: Default> {
    /// The decoded payload, for human readers only.
    #[serde(default)]
    pub decoded: D,
    /// The payload as it was recorded, in hexadecimal digits.
    payload: String,
}

impl<D: Default> EventFile<D> {
    /// The name of the file. Special characters of the event's name are percent-encoded.
    pub fn file_name(&self) -> String {
        let mut name = String::new();
        for char in self.event.chars() {
            match char {
                'a'..='z' | 'A'..='Z' | '0'..='9' | '.' | '-' | '_' => name.push(char),
                other => other.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| {
                    write!(name, "%{byte:02X}").expect("a string can grow");
                }),
            }
        }
        format!("{name}.v{}.json", self.version)
    }
}

impl<D: Default> EventSample<D> {
    /// A sample with this payload.
    pub fn new(payload: &[u8], decoded: D) -> Self {
        Self { decoded, payload: hex::encode(payload) }
    }

    /// The payload; none if the text is not hexadecimal.
    pub fn payload(&self) -> Option<Vec<u8>> {
        hex::decode(self.payload.replace(char::is_whitespace, "")).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payload_survives_its_text_form() {
        let all: Vec<u8> = (0..=255).collect();
        let mut sample = EventSample::new(&all, ());
        assert_eq!(sample.payload(), Some(all.clone()));
        sample.payload = sample.payload.to_uppercase().replace("7F", " 7\r\nF ");
        assert_eq!(sample.payload(), Some(all));
        for wrong in ["0", "0g", "é0"] {
            sample.payload = wrong.to_owned();
            assert_eq!(sample.payload(), None, "{wrong}");
        }
    }

    #[test]
    fn file_name_is_valid_for_any_event() {
        let name = |event: &str| {
            EventFile::<()> { event: event.to_owned(), version: 2, unread: vec![], samples: vec![] }
                .file_name()
        };
        assert_eq!(name("order.checked-out"), "order.checked-out.v2.json");
        assert_eq!(name("../a:b%é"), "..%2Fa%3Ab%25%C3%A9.v2.json");
    }
}
