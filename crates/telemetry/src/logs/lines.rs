//! Adds the trace id and the correlation id of the current call to the lines of the log.

use std::io::{self, Write};
use std::str::FromStr;
use std::sync::Arc;

use catga_host::BackgroundWriter;
use catga_vocabulary::Context;
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

/// The value of `LOG_FORMAT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogFormat {
    Text,
    Json,
}

impl FromStr for LogFormat {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match &*text.to_ascii_lowercase() {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err(()),
        }
    }
}

/// Writes whole lines. The `fmt` layer writes each event in one call, on the thread that logs it.
#[derive(Clone, Debug)]
pub(super) struct LineWriter {
    writer: BackgroundWriter,
    format: LogFormat,
    trace_id: Option<u128>,
    correlation_id: Option<Arc<str>>,
}

impl LineWriter {
    pub(super) fn new(writer: &BackgroundWriter, format: LogFormat) -> Self {
        Self { writer: writer.clone(), format, trace_id: None, correlation_id: None }
    }

    /// `line` with the ids as its last fields. A caller chooses the correlation id, so it is quoted and escaped.
    fn with_ids(&self, line: &[u8]) -> io::Result<Vec<u8>> {
        let end: &[u8] = match self.format {
            LogFormat::Text => b"\n",
            LogFormat::Json => b"}\n",
        };
        let Some(start) = line.strip_suffix(end) else { return Ok(line.to_vec()) };
        let mut line = start.to_vec();
        if let Some(id) = self.trace_id {
            match self.format {
                LogFormat::Text => write!(line, " trace_id={id:032x}")?,
                LogFormat::Json => write!(line, r#","trace_id":"{id:032x}""#)?,
            }
        }
        if let Some(id) = self.correlation_id.as_deref() {
            match self.format {
                LogFormat::Text => write!(line, " correlation_id={id:?}")?,
                LogFormat::Json => write!(line, r#","correlation_id":{}"#, serde_json::json!(id))?,
            }
        }
        line.extend_from_slice(end);
        Ok(line)
    }
}

impl MakeWriter<'_> for LineWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        self.clone()
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        let context = Context::current();
        let mut writer = self.clone();
        if event.fields().field("trace_id").is_none() {
            writer.trace_id = context.trace.map(|trace| trace.trace_id);
        }
        if event.fields().field("correlation_id").is_none() {
            writer.correlation_id = context.correlation;
        }
        writer
    }
}

impl Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.trace_id.is_none() && self.correlation_id.is_none() {
            self.writer.write_all(line)?;
        } else {
            self.writer.write_all(&self.with_ids(line)?)?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::read_to_string;

    use catga_vocabulary::{CurrentCall, TraceContext};

    use super::*;

    fn log_of_a_call(format: LogFormat) -> String {
        let (reader, pipe) = io::pipe().expect("a pipe");
        let lines = LineWriter::new(&BackgroundWriter::new(pipe).expect("a thread"), format);
        let builder = tracing_subscriber::fmt().with_ansi(false).with_writer(lines);
        let dispatch = match format {
            LogFormat::Text => tracing::Dispatch::new(builder.finish()),
            LogFormat::Json => builder.json().flatten_event(true).finish().into(),
        };
        let mut context = Context::default();
        context.trace = Some(TraceContext { trace_id: 0xabc, span_id: 1, flags: 0 });
        tracing::dispatcher::with_default(&dispatch, || {
            CurrentCall::of(&context).enter(|| {
                tracing::info!("charged");
                tracing::info!(trace_id = "own");
            });
        });
        drop(dispatch);
        read_to_string(reader).expect("text")
    }

    #[test]
    fn a_line_of_a_handler_has_the_trace_id_once() {
        let id = format!("{:032x}", 0xabc);
        let text = log_of_a_call(LogFormat::Text);
        assert!(text.contains(&format!("charged trace_id={id}\n")), "{text}");
        assert_eq!(text.matches("trace_id").count(), 2, "{text}");
        let trace_id = |line: &str| {
            serde_json::from_str::<serde_json::Value>(line).expect("JSON")["trace_id"].clone()
        };
        assert_eq!(
            Vec::from_iter(log_of_a_call(LogFormat::Json).lines().map(trace_id)),
            [&id, "own"]
        );
    }
}
