#[cfg(test)]
mod fuzz;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::{BrokerMessage, text_of};

/// The characters that are percent-encoded in text headers, as in the HTTP binding of CloudEvents.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');

const CONTENT_TYPE: &str = "content-type";
const DATA_CONTENT_TYPE: &str = "datacontenttype";

/// Maps a [`BrokerMessage`] to the headers of a broker and back, by the binary mode of its
/// [CloudEvents binding](https://github.com/cloudevents/spec/tree/main/cloudevents/bindings).
#[derive(Clone, Copy, Debug)]
pub struct Binding {
    /// The prefixes of attribute headers. All are accepted, and the first is used for writing.
    prefixes: &'static [&'static str],
    /// The header of the id; none if the broker has fields for the id and the content type.
    id: Option<&'static str>,
    is_escaped: bool,
}

impl Binding {
    /// Kafka: `ce_type`.
    pub const KAFKA: Self = Self { prefixes: &["ce_"], id: Some("message-id"), is_escaped: false };

    /// NATS: `ce-type`. JetStream drops a message whose `Nats-Msg-Id` it has seen shortly before.
    pub const NATS: Self = Self { prefixes: &["ce-"], id: Some("Nats-Msg-Id"), is_escaped: true };

    /// AMQP: `cloudEvents_type`, and `cloudEvents:type` in received messages. The adapter maps the id and the
    /// content type to properties.
    pub const AMQP: Self =
        Self { prefixes: &["cloudEvents_", "cloudEvents:"], id: None, is_escaped: false };

    /// The headers of `message`.
    pub fn headers(self, message: &BrokerMessage) -> Vec<(String, String)> {
        let mut headers = message.headers.clone();
        for (name, value) in &message.attributes {
            let value = if self.is_escaped {
                utf8_percent_encode(value, ESCAPED).to_string()
            } else {
                value.clone()
            };
            headers.insert(format!("{}{name}", self.prefixes[0]), value);
        }
        if let Some(id) = self.id {
            for (name, value) in [(id, &message.id), (CONTENT_TYPE, &message.content_type)] {
                headers.extend(value.clone().map(|value| (name.to_owned(), value)));
            }
        }
        headers.into_iter().collect()
    }

    /// The message with these headers, and without a body. Names may have any case.
    pub fn message(self, headers: impl IntoIterator<Item = (String, String)>) -> BrokerMessage {
        let mut message = BrokerMessage::default();
        for (name, value) in headers {
            if let Some(attribute) = self.attribute(&name) {
                let value = if self.is_escaped {
                    text_of(&Vec::from_iter(percent_decode_str(&value)))
                } else {
                    value
                };
                message.attributes.insert(attribute, value);
            } else if self.id.is_some_and(|id| name.eq_ignore_ascii_case(id)) {
                message.id = Some(value);
            } else if self.id.is_some() && name.eq_ignore_ascii_case(CONTENT_TYPE) {
                message.content_type = Some(value);
            } else {
                message.headers.insert(name, value);
            }
        }
        // Spring's mapper of headers writes them as JSON.
        if message.attribute("type").is_some_and(|name| unquoted(name) != name) {
            message.attributes.values_mut().for_each(|value| *value = unquoted(value).to_owned());
        }
        let attribute = |name| message.attributes.get(name).cloned();
        message.id = attribute("id").or(message.id).filter(|id| !id.trim().is_empty());
        message.key = attribute("subject");
        message.content_type = message.content_type.or_else(|| attribute(DATA_CONTENT_TYPE));
        message
    }

    fn attribute(self, header: &str) -> Option<String> {
        self.prefixes.iter().find_map(|prefix| {
            let (start, name) = header.split_at_checked(prefix.len())?;
            start.eq_ignore_ascii_case(prefix).then(|| name.to_ascii_lowercase())
        })
    }
}

fn unquoted(text: &str) -> &str {
    text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text)
}

impl BrokerMessage {
    /// The message with the attributes that its headers have under the prefix of any binding; none if there are none.
    ///
    /// SDKs disagree on the prefix: that of Python writes `ce-` for RabbitMQ. The headers stay, and so does an
    /// attribute that the message already has.
    pub fn with_attributes_of_other_bindings(&self) -> Option<Self> {
        let mut changed = None;
        for (header, value) in &self.headers {
            let bindings = [Binding::KAFKA, Binding::NATS, Binding::AMQP];
            let name = bindings.iter().find_map(|binding| binding.attribute(header));
            let Some(name) = name.filter(|name| !self.attributes.contains_key(name)) else {
                continue;
            };
            let message = changed.get_or_insert_with(|| self.clone());
            match name.as_str() {
                "id" if !value.trim().is_empty() => message.id = Some(value.clone()),
                "subject" if self.key.is_none() => message.key = Some(value.clone()),
                DATA_CONTENT_TYPE if self.content_type.is_none() => {
                    message.content_type = Some(value.clone())
                }
                _ => {}
            }
            message.attributes.insert(name, value.clone());
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(binding: Binding, headers: &[(&str, &str)]) -> BrokerMessage {
        binding.message(headers.iter().map(|&(name, value)| (name.into(), value.into())))
    }

    #[test]
    fn headers_of_other_producers_are_read() {
        let nats = [("Ce-Id", "a%20b"), ("nats-msg-id", "x"), ("ce-datacontenttype", "text/xml")];
        let message = read(Binding::NATS, &nats);
        assert_eq!(message.id.as_deref(), Some("a b"));
        assert_eq!(message.content_type.as_deref(), Some("text/xml"));
        let message = read(Binding::AMQP, &[("cloudEvents:type", "a"), ("Other", "b")]);
        assert_eq!((message.attribute("type"), message.header("other")), (Some("a"), Some("b")));
        assert_eq!(read(Binding::KAFKA, &[("message-id", " ")]).id, None);
        let spring = read(Binding::KAFKA, &[("ce_type", "\"a\""), ("ce_id", "\"1\"")]);
        assert_eq!((spring.attribute("type"), spring.id.as_deref()), (Some("a"), Some("1")));
    }
}
