use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::finite::FiniteCheck;

/// A message to or from a broker.
///
/// A received key, id or header that is not UTF-8 is escaped by [`text_of`](crate::text_of).
///
/// ```
/// let mut message = catga_broker::BrokerMessage::default();
/// message.attributes.insert("type".into(), "stock.counted".into());
/// message.set_json(&[3, 4])?;
/// assert_eq!(message.json::<Vec<u8>>()?, [3, 4]);
/// # Ok::<_, serde_json::Error>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerMessage {
    /// The id, which is the same in each redelivery. In a received message it is the attribute `id`, or else the
    /// broker's own id field.
    pub id: Option<String>,
    /// Messages with the same key are published in order. It is the key in Kafka, and the end of the subject in NATS.
    /// In a received message it is the key in Kafka, or else the attribute `subject`.
    pub key: Option<String>,
    /// The routing key in RabbitMQ, and the middle of the subject in NATS. In a received message it is the routing
    /// key, the whole subject, or the topic of Kafka.
    pub route: Option<String>,
    /// The media type of the body.
    pub content_type: Option<String>,
    /// The attributes of CloudEvents, such as `type`, without the broker's prefix.
    pub attributes: BTreeMap<String, String>,
    /// All other headers.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: Bytes,
}

impl BrokerMessage {
    /// The attribute `name` of CloudEvents.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.get(name).map(String::as_str)
    }

    /// The header `name`, ignoring case.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(header, _)| header.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    /// Decodes the body as JSON, which may begin with a byte-order mark.
    ///
    /// # Errors
    /// When the body does not decode as `T`.
    pub fn json<T: DeserializeOwned>(&self) -> serde_json::Result<T> {
        serde_json::from_slice(catga_host::without_mark(&self.body))
    }

    /// Sets the body to `value` as JSON.
    ///
    /// # Errors
    /// When JSON cannot represent it, such as an infinity, NaN, or a map whose keys are tuples.
    pub fn set_json(&mut self, value: &impl Serialize) -> serde_json::Result<()> {
        let json = serde_json::to_string(value)?;
        if json.contains("null") {
            value.serialize(FiniteCheck)?;
        }
        self.body = json.into();
        self.content_type = Some("application/json".to_owned());
        Ok(())
    }
}
