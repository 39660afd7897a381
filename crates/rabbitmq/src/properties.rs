//! Maps messages to the properties of AMQP and back.

use catga_broker::{Binding, BrokerMessage, text_of};
use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable, ShortString};

/// The delivery mode of a message that the broker writes to disk.
const PERSISTENT: u8 = 2;

/// Half the default `frame_max`, so that consumers with that default can take each message.
const HEADERS_BYTES_MAX: usize = 64 << 10;

pub(crate) fn short(what: &str, text: &str) -> Result<ShortString, String> {
    // The client refuses it only while it writes the frame, which looks like an outage.
    if text.contains('\0') {
        return Err(format!("{what} contains a NUL"));
    }
    let bytes = text.len();
    ShortString::try_new(text)
        .map_err(|_| format!("{what} has {bytes} bytes, and the limit is 255"))
}

/// The properties must fit into one frame. The headers get half of it, and leave room for those that the broker adds.
///
/// # Errors
/// When an id, a content type or the headers exceed the limits of AMQP.
pub(crate) fn properties(
    message: &BrokerMessage,
    frame_max: u32,
) -> Result<BasicProperties, String> {
    let bytes_max = HEADERS_BYTES_MAX.min(frame_max as usize / 2);
    let mut headers = FieldTable::default();
    let mut bytes = 0;
    for (name, value) in Binding::AMQP.headers(message) {
        bytes += name.len() + value.len() + 6;
        headers.insert(short("the name of a header", &name)?, AMQPValue::LongString(value.into()));
    }
    if bytes > bytes_max {
        return Err(format!(
            "its headers have {bytes} bytes, and the limit is {bytes_max} with a `frame_max` of {frame_max}"
        ));
    }
    // The RabbitMQ binding of the official SDK for Python reads only these. They are left out where they do not fit.
    let copies = message.attributes.iter().map(|(name, value)| (format!("ce-{name}"), value));
    let copies = Vec::from_iter(copies.filter(|(name, _)| !headers.contains_key(name)));
    bytes += copies.iter().map(|(name, value)| name.len() + value.len() + 6).sum::<usize>();
    if bytes <= bytes_max {
        for (name, value) in copies {
            headers.insert(
                short("the name of a header", &name)?,
                AMQPValue::LongString(value.as_str().into()),
            );
        }
    }
    let mut properties =
        BasicProperties::default().with_delivery_mode(PERSISTENT).with_headers(headers);
    if let Some(id) = &message.id {
        properties = properties.with_message_id(short("its id", id)?);
    }
    if let Some(content_type) = &message.content_type {
        properties = properties.with_content_type(short("its content type", content_type)?);
    }
    // For receivers that do not know CloudEvents.
    let attribute = |name| short(name, message.attribute(name)?).ok();
    if let Some(name) = attribute("type") {
        properties = properties.with_type(name);
    }
    if let Some(correlation) = attribute("correlationid") {
        properties = properties.with_correlation_id(correlation);
    }
    Ok(properties)
}

/// The properties `type`, `correlation-id` and `content-encoding` become headers. A header without a value is left out.
pub(crate) fn received(properties: &BasicProperties, route: &str, body: Vec<u8>) -> BrokerMessage {
    let headers = properties.headers().iter().flat_map(FieldTable::inner);
    let headers = headers.filter_map(|(name, value)| Some((name.to_string(), text(value)?)));
    let property = |value: &Option<ShortString>| {
        value.as_ref().map(ToString::to_string).filter(|text| !text.trim().is_empty())
    };
    let others = [
        ("type", properties.kind()),
        ("correlation-id", properties.correlation_id()),
        ("content-encoding", properties.content_encoding()),
    ];
    let others =
        others.into_iter().filter_map(|(name, value)| Some((name.to_owned(), property(value)?)));
    let mut message = Binding::AMQP.message(headers.chain(others));
    // A copy of an attribute is no header of the producer.
    let attributes = &message.attributes;
    message.headers.retain(|name, value| {
        name.strip_prefix("ce-").and_then(|attribute| attributes.get(attribute)) != Some(value)
    });
    message.id = message.id.take().or_else(|| property(properties.message_id()));
    message.content_type = property(properties.content_type()).or(message.content_type.take());
    message.route = Some(route.to_owned());
    message.body = body.into();
    message
}

fn text(value: &AMQPValue) -> Option<String> {
    Some(match value {
        AMQPValue::LongString(text) => text_of(text.as_bytes()),
        AMQPValue::ByteArray(bytes) => text_of(bytes.as_slice()),
        AMQPValue::ShortString(text) => text.to_string(),
        AMQPValue::Boolean(value) => value.to_string(),
        AMQPValue::ShortShortInt(number) => number.to_string(),
        AMQPValue::ShortShortUInt(number) => number.to_string(),
        AMQPValue::ShortInt(number) => number.to_string(),
        AMQPValue::ShortUInt(number) => number.to_string(),
        AMQPValue::LongInt(number) => number.to_string(),
        AMQPValue::LongUInt(number) => number.to_string(),
        AMQPValue::LongLongInt(number) => number.to_string(),
        AMQPValue::Float(number) => number.to_string(),
        AMQPValue::Double(number) => number.to_string(),
        AMQPValue::Timestamp(seconds) => seconds.to_string(),
        AMQPValue::DecimalValue(number) => format!("{}e-{}", number.value, number.scale),
        AMQPValue::FieldArray(values) => {
            format!("[{}]", Vec::from_iter(values.as_slice().iter().filter_map(text)).join(", "))
        }
        AMQPValue::FieldTable(table) => {
            let fields = table.inner().iter();
            let fields =
                fields.filter_map(|(name, value)| Some(format!("{name}: {}", text(value)?)));
            format!("{{{}}}", Vec::from_iter(fields).join(", "))
        }
        AMQPValue::Void => return None,
    })
}
