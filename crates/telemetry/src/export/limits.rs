use std::borrow::Cow;

use opentelemetry::trace::Status;
use opentelemetry::{Array, KeyValue, StringValue, Value};
use opentelemetry_sdk::trace::{SpanData, SpanLimits};

use super::variables::Variables;
use crate::span::TEXT_BYTES_MAX;

/// The default of OpenTelemetry for each count.
const COUNT: u32 = 128;

/// How large a span may be. The SDK limits the counts while a span is open. But it reads only three of these standard
/// variables, and has no limit for texts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) counts: SpanLimits,
    value_chars: usize,
}

impl Limits {
    pub(super) fn read(variables: &mut Variables<'_>) -> Self {
        let mut number = |name| variables.number(name, 0);
        let attributes = number("OTEL_ATTRIBUTE_COUNT_LIMIT").unwrap_or(COUNT);
        let counts = SpanLimits {
            max_events_per_span: number("OTEL_SPAN_EVENT_COUNT_LIMIT").unwrap_or(COUNT),
            max_links_per_span: number("OTEL_SPAN_LINK_COUNT_LIMIT").unwrap_or(COUNT),
            max_attributes_per_span: number("OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT")
                .unwrap_or(attributes),
            max_attributes_per_event: number("OTEL_EVENT_ATTRIBUTE_COUNT_LIMIT")
                .unwrap_or(attributes),
            max_attributes_per_link: number("OTEL_LINK_ATTRIBUTE_COUNT_LIMIT")
                .unwrap_or(attributes),
        };
        let chars = number("OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT")
            .or_else(|| number("OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT"));
        Self { counts, value_chars: chars.map_or(TEXT_BYTES_MAX, |chars| chars as usize) }
    }

    pub(super) fn apply(&self, span: &mut SpanData) {
        // The SDK keeps each value of a field that is recorded again. The last one counts.
        let attributes = &mut span.attributes;
        for at in (0..attributes.len()).rev() {
            if attributes[at + 1..].iter().any(|later| later.key == attributes[at].key) {
                attributes.remove(at);
            }
        }
        let kept = attributes.len().min(self.counts.max_attributes_per_span as usize);
        span.dropped_attributes_count += attributes.drain(kept..).count() as u32;
        self.cut_values(attributes);
        for event in &mut span.events.events {
            cut_text(&mut event.name);
            self.cut_values(&mut event.attributes);
        }
        if let Status::Error { description } = &mut span.status {
            cut_text(description);
        }
    }

    fn cut_values(&self, attributes: &mut [KeyValue]) {
        let cut = |text: &mut StringValue| {
            if let Some((end, _)) = text.as_str().char_indices().nth(self.value_chars) {
                *text = text.as_str()[..end].to_owned().into();
            }
        };
        for attribute in attributes {
            match &mut attribute.value {
                Value::String(text) => cut(text),
                Value::Array(Array::String(texts)) => texts.iter_mut().for_each(cut),
                _ => {}
            }
        }
    }
}

fn cut_text(text: &mut Cow<'static, str>) {
    if text.len() > TEXT_BYTES_MAX {
        *text = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned().into();
    }
}
