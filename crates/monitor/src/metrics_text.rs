//! Reads the metrics of a node from their OpenMetrics text. Commands count them anyway, so sampling adds no work to a
//! command, and the metrics library shows its histograms in no other way.

use std::borrow::Cow;

/// One line of the text.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample<'t> {
    /// The name without the prefix `catga_`.
    pub(crate) name: &'t str,
    labels: &'t str,
    pub(crate) value: f64,
}

/// The samples of Catga's metrics. Other lines are skipped.
pub(crate) fn samples(text: &str) -> impl Iterator<Item = Sample<'_>> {
    text.lines().filter_map(|line| {
        let (series, value) = line.strip_prefix("catga_")?.rsplit_once(' ')?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let value = value.parse().ok().filter(|value: &f64| value.is_finite())?;
        Some(Sample { name, labels, value })
    })
}

impl<'t> Sample<'t> {
    /// The value of the label `wanted`; empty without that label.
    pub(crate) fn label(&self, wanted: &str) -> Cow<'t, str> {
        let mut rest = self.labels;
        while let Some((name, quoted)) = rest.split_once("=\"") {
            let mut is_escaped = false;
            let is_end = |(_, c): &(usize, char)| {
                let is_end = *c == '"' && !is_escaped;
                is_escaped = *c == '\\' && !is_escaped;
                is_end
            };
            let Some((end, _)) = quoted.char_indices().find(is_end) else { break };
            if name.trim_start_matches(',') == wanted {
                return unescape(&quoted[..end]);
            }
            rest = &quoted[end + 1..];
        }
        Cow::Borrowed("")
    }
}

fn unescape(value: &str) -> Cow<'_, str> {
    if !value.contains('\\') {
        return Cow::Borrowed(value);
    }
    let parts = value.split("\\\\").map(|part| part.replace("\\\"", "\"").replace("\\n", "\n"));
    Cow::Owned(parts.collect::<Vec<_>>().join("\\"))
}
