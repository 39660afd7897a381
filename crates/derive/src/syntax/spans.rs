//! Spans of generated code, so that errors point at the source of the user.

use proc_macro2::{Group, Span, TokenStream, TokenTree};
use quote::ToTokens;

/// The location of `span` with the hygiene of generated names.
pub(crate) fn located(span: Span) -> Span {
    Span::call_site().located_at(span)
}

/// Moves generated `tokens` to the location of `place`.
///
/// The compiler joins the spans of the first and the last token, which a macro cannot do.
pub(crate) fn relocated(tokens: TokenStream, place: impl ToTokens) -> TokenStream {
    let mut places = place.into_token_stream().into_iter();
    let first = places.next().map_or_else(Span::call_site, |token| token.span());
    let last = places.last().map_or(first, |token| token.span());
    between(tokens, first, last)
}

/// Moves the first of `tokens` to `first` and the others to `last`.
fn between(tokens: TokenStream, first: Span, last: Span) -> TokenStream {
    let spans = std::iter::once(first).chain(std::iter::repeat(last));
    let move_to = |(token, span)| match token {
        TokenTree::Group(group) => {
            let mut moved = Group::new(group.delimiter(), between(group.stream(), span, span));
            moved.set_span(located(span));
            TokenTree::Group(moved)
        }
        mut token => {
            token.set_span(located(span));
            token
        }
    };
    tokens.into_iter().zip(spans).map(move_to).collect()
}
