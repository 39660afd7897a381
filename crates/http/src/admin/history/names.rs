//! Finds the streams and tags that operators name. A key may be written as the program has it, or as a name shows it.

use catga_runtime::{Events, Node, StateError};
use catga_vocabulary::{Fault, StreamName, Tag};

use super::Rejection;

/// Finds a stream by its category and key. If there is none, it ignores blanks around the key and the case of a UUID.
pub(super) async fn existing_stream(
    node: &Node,
    category: &str,
    key: &str,
) -> Result<StreamName, Rejection> {
    let trimmed = key.trim();
    let is_uuid =
        trimmed.len() == 36 && trimmed.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit());
    let tolerant = if is_uuid { trimmed.to_ascii_lowercase() } else { trimmed.to_owned() };
    for key in [key, &tolerant] {
        match &*existing(node, StreamName::readings(category, key)).await? {
            [] => {}
            [text, parts] if key.contains('/') => {
                let why = format!(
                    "is that of two streams, as one text and as several parts: give `{text}` or `{parts}` as the \
                     `stream` of /events"
                );
                return Err(Rejection::invalid("key", why));
            }
            [stream, ..] => return Ok(stream.clone()),
        }
    }
    Err(StateError::NoStream { stream: StreamName::new(category, key) }.into())
}

/// The stream with this `name`. If there is none, the stream whose key has the text after the category.
pub(in crate::admin) async fn stream_named(node: &Node, name: &str) -> Result<StreamName, Fault> {
    let Some((category, key)) = split(name) else {
        return Ok(StreamName::from_stored(name));
    };
    let mut names = StreamName::readings(category, key);
    names.reverse();
    let shown = names[0].clone();
    Ok(existing(node, names).await?.into_iter().next().unwrap_or(shown))
}

/// The tag whose value has the text after its key. If no event has that one, the tag that events show as `text`.
pub(super) async fn tag(node: &Node, text: &str) -> Result<Tag, Rejection> {
    if !text.contains('/')
        && !has_any(node.events().all_tenants().operators_tag(Tag::from_stored(text))).await?
    {
        return Err(Rejection::invalid("tag", "needs a name and a value, such as `sku/tea`"));
    }
    let Some((key, value)) = split(text) else { return Ok(Tag::from_stored(text)) };
    let own = Tag::new(key, value);
    let Some(shown) = StreamName::readings(key, value).into_iter().nth(1) else { return Ok(own) };
    let shown = Tag::from_stored(shown.as_str());
    let is_used =
        async |tag: &Tag| has_any(node.events().all_tenants().operators_tag(tag.clone())).await;
    Ok(if !is_used(&own).await? && is_used(&shown).await? { shown } else { own })
}

/// The category and the key of a name; none if it can only be a stored name.
fn split(name: &str) -> Option<(&str, &str)> {
    name.split_once('/').filter(|(category, _)| !category.contains('%'))
}

async fn existing(node: &Node, names: Vec<StreamName>) -> Result<Vec<StreamName>, Fault> {
    let mut found = Vec::new();
    for name in names {
        if has_any(node.events().all_tenants().stream_named(name.clone())).await? {
            found.push(name);
        }
    }
    Ok(found)
}

pub(super) async fn has_any(events: Events) -> Result<bool, Fault> {
    let mut events = events.backwards();
    loop {
        let page = events.page(1).await?;
        if !page.events.is_empty() || !page.has_more {
            return Ok(!page.events.is_empty());
        }
        events = events.resume(page.next);
    }
}
