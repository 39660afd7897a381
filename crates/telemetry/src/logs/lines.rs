//! Adds the trace id of the current call to the lines of the log.

use std::io::{self, Write};
use std::str::FromStr;

use catga_core::Context;
use catga_host::BackgroundWriter;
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
}

impl LineWriter {
    pub(super) fn new(writer: &BackgroundWriter, format: LogFormat) -> Self {
        Self { writer: writer.clone(), format, trace_id: None }
    }
}

impl MakeWriter<'_> for LineWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        self.clone()
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        let trace = Context::current().trace.filter(|_| event.fields().field("trace_id").is_none());
        Self { trace_id: trace.map(|trace| trace.trace_id), ..self.clone() }
    }
}

impl Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let extended = self.trace_id.and_then(|id| with_trace_id(line, self.format, id));
        self.writer.write_all(extended.as_deref().unwrap_or(line))?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn with_trace_id(line: &[u8], format: LogFormat, id: u128) -> Option<Vec<u8>> {
    let (start, end) = match format {
        LogFormat::Text => (line.strip_suffix(b"\n")?, format!(" trace_id={id:032x}\n")),
        LogFormat::Json => (line.strip_suffix(b"}\n")?, format!(",\"trace_id\":\"{id:032x}\"}}\n")),
    };
    Some([start, end.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use std::io::read_to_string;

    use catga_core::{CurrentCall, TraceContext};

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
