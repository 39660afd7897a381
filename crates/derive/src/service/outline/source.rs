//! Finds tokens in the text of their function.

use proc_macro2::{Delimiter, Span, TokenStream, TokenTree};
use quote::ToTokens;

/// A start and an end in the text of the function, in characters.
pub(super) type Range = (usize, usize);

/// The text of a function. It has none if a macro has generated the function, or if the compiler gives no text.
pub(super) struct Source(Option<Text>);

struct Text {
    /// The whole impl block.
    chars: Vec<char>,
    /// The offset of each line in `chars`.
    lines: Vec<usize>,
    /// The line and the column at which `chars` begins in its file.
    origin: (usize, usize),
    /// The function in `chars`, with its indentation.
    function: Range,
}

impl Source {
    /// The text of `function`, which is between the braces `block`.
    pub(super) fn of(function: TokenStream, block: Span) -> Self {
        Self(Text::of(function, block))
    }

    pub(super) fn function(&self) -> Option<String> {
        self.0.as_ref().map(|text| text.chars[text.function.0..text.function.1].iter().collect())
    }

    pub(super) fn range(&self, tokens: impl ToTokens) -> Option<Range> {
        let text = self.0.as_ref()?;
        let (start, end) = text.range(tokens.into_token_stream())?;
        Some((start.checked_sub(text.function.0)?, end.checked_sub(text.function.0)?))
    }

    /// The tokens as they were written, or else as the compiler prints them.
    pub(super) fn text(&self, tokens: impl ToTokens) -> String {
        let tokens = tokens.into_token_stream();
        let written = self.0.as_ref().and_then(|text| {
            let (start, end) = text.range(tokens.clone())?;
            Some(text.chars.get(start..end)?.iter().collect())
        });
        written.unwrap_or_else(|| tokens.to_string())
    }
}

impl Text {
    fn of(function: TokenStream, block: Span) -> Option<Self> {
        // Only the compiler's own spans have lines, and unit tests have none of those.
        if !proc_macro::is_available() {
            return None;
        }
        let chars: Vec<char> = block.source_text()?.chars().collect();
        let breaks = chars.iter().enumerate().filter(|(_, char)| **char == '\n');
        let lines = std::iter::once(0).chain(breaks.map(|(offset, _)| offset + 1)).collect();
        let origin = (block.unwrap().line(), block.unwrap().column());
        let mut text = Self { chars, lines, origin, function: (0, 0) };
        let (start, end) = text.range(function.clone())?;
        let before = text.chars[..start].iter().rev();
        text.function = (start - before.take_while(|char| matches!(char, ' ' | '\t')).count(), end);
        text.has(function).then_some(text)
    }

    /// True if each word is where its span says, which is not so for the arguments of a macro.
    fn has(&self, tokens: TokenStream) -> bool {
        tokens.into_iter().all(|token| {
            let Some(offset) = self.offset(token.span().unwrap()) else { return false };
            let Some(rest) = self.chars.get(offset..self.function.1) else { return false };
            match token {
                // The tokens of a doc comment.
                _ if rest.starts_with(&['/', '/']) || rest.starts_with(&['/', '*']) => true,
                _ if offset < self.function.0 || rest.starts_with(&['$']) => false,
                TokenTree::Group(group) => {
                    group.delimiter() != Delimiter::None && self.has(group.stream())
                }
                TokenTree::Ident(word) => {
                    // The span of a label begins with its quote.
                    let rest = rest.strip_prefix(&['\'']).unwrap_or(rest);
                    rest.starts_with(&word.to_string().chars().collect::<Vec<_>>())
                }
                TokenTree::Punct(_) | TokenTree::Literal(_) => true,
            }
        })
    }

    fn range(&self, tokens: TokenStream) -> Option<Range> {
        let mut tokens = tokens.into_iter();
        let first = tokens.next()?.span();
        let last = tokens.last().map_or(first, |token| token.span());
        let start = self.offset(first.unwrap())?;
        let end = self.offset(last.unwrap().end())?;
        (start <= end).then_some((start, end))
    }

    fn offset(&self, span: proc_macro::Span) -> Option<usize> {
        let line = span.line().checked_sub(self.origin.0)?;
        let column = span.column().checked_sub(if line == 0 { self.origin.1 } else { 1 })?;
        Some(self.lines.get(line)? + column).filter(|offset| *offset <= self.chars.len())
    }
}
