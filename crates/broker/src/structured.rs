//! The structured mode of CloudEvents, in which the attributes are in the body.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use crate::BrokerMessage;

impl BrokerMessage {
    /// True for a CloudEvent in structured mode, or a batch of them, in any format.
    pub fn is_structured(&self) -> bool {
        media_type(self.content_type.as_deref()).starts_with("application/cloudevents")
    }

    /// Converts a valid structured-mode JSON CloudEvent to binary mode; none for any other message.
    pub fn to_binary_mode(&self) -> Option<Self> {
        if media_type(self.content_type.as_deref()) != "application/cloudevents+json" {
            return None;
        }
        self.event_in_body()
    }

    /// As [`to_binary_mode`](Self::to_binary_mode), for an event that is sent without its content type.
    pub fn to_binary_mode_by_body(&self) -> Option<Self> {
        const MARK: &[u8] = b"\"specversion\"";
        self.body.windows(MARK.len()).find(|window| *window == MARK)?;
        self.event_in_body().filter(|event| event.attribute("specversion").is_some())
    }

    fn event_in_body(&self) -> Option<Self> {
        let mut fields: Map<String, Value> = self.json().ok()?;
        let data = fields.remove("data");
        let encoded = fields.remove("data_base64");
        let mut message = self.clone();
        for (name, value) in fields {
            match value {
                Value::Null => None,
                Value::String(text) => message.attributes.insert(name, text),
                other => message.attributes.insert(name, other.to_string()),
            };
        }
        message.attribute("type")?;
        message.id = Some(message.attribute("id").filter(|id| !id.trim().is_empty())?.to_owned());
        message.key = message.key.or_else(|| message.attributes.get("subject").cloned());
        let content_type = message.attributes.remove("datacontenttype");
        message.content_type = content_type.or_else(|| Some("application/json".to_owned()));
        let is_json = media_type(message.content_type.as_deref()).ends_with("json");
        message.body = match (data, encoded) {
            (_, Some(Value::String(encoded))) => STANDARD.decode(encoded).ok()?.into(),
            (Some(Value::String(text)), _) if !is_json => text.into(),
            (None, _) => Vec::new().into(),
            // The text itself, since a `Value` rounds long numbers.
            (Some(_), _) => {
                let fields: BTreeMap<String, Box<RawValue>> = self.json().ok()?;
                fields.get("data")?.get().to_owned().into()
            }
        };
        Some(message)
    }
}

/// The content type without parameters, in lower case.
fn media_type(content_type: Option<&str>) -> String {
    content_type.and_then(|text| text.split(';').next()).unwrap_or_default().trim().to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_json_text_or_base64() {
        let body = |fields: &str| {
            let content_type = Some("Application/CloudEvents+JSON; charset=utf-8".to_owned());
            let body = format!(r#"{{"id": "1", "type": "a", {fields}}}"#).into();
            BrokerMessage { content_type, body, ..BrokerMessage::default() }
                .to_binary_mode()
                .map(|it| it.body)
        };
        assert_eq!(body(r#""data": "x""#), Some("\"x\"".into()));
        assert_eq!(body(r#""data": "x", "datacontenttype": "text/csv""#), Some("x".into()));
        assert_eq!(body(r#""data_base64": "eA==""#), Some("x".into()));
        assert_eq!(body(r#""data_base64": "?""#), None);
        assert_eq!(body(r#""data": 100000000000000000001"#), Some("100000000000000000001".into()));
    }
}
