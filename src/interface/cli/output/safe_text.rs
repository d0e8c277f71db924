//! Text that is safe to write to a terminal.
//!
//! Names, labels and errors come from other users, nodes and registries. So everything that prints
//! takes a [`Printable`], and treats a plain string as one line of untrusted text. Output with line
//! breaks, tabs or escape sequences of its own must be a [`SafeText`], usually from [`safe_format!`].
//! A command that forgets this shows `\n` where it meant a line break, but is still safe.

use std::fmt;
use std::ops::Deref;

use swarmr_api_types::format::escape_controls;

/// Like `format!`, but escapes every argument. Control characters in the format string are kept.
macro_rules! safe_format {
    ($format:literal $(, $argument:expr)* $(,)?) => {
        // `concat!` makes `{name}` a compile error, because a captured variable would not be escaped.
        $crate::output::SafeText::exact(format!(
            concat!($format, "")
            $(, $crate::output::escape_controls(&ToString::to_string(&$argument)))*
        ))
    };
}

/// Appends a line to a [`SafeText`], formatted as by [`safe_format!`].
macro_rules! safe_writeln {
    ($text:expr, $($arguments:tt)*) => {
        $text.push_line(&$crate::output::safe_format!($($arguments)*))
    };
}

pub(crate) use {safe_format, safe_writeln};

/// Text that is printed as it is, because its untrusted parts are already escaped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SafeText(String);

impl SafeText {
    /// Wraps text without escaping it. Only for output that must stay exact, such as JSON and the
    /// content of a config, and for text that was put together from escaped parts.
    pub(crate) fn exact(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns what `write` appends to an empty text.
    pub(crate) fn build(write: impl FnOnce(&mut Self)) -> Self {
        let mut text = Self::default();
        write(&mut text);
        text
    }

    /// Ends each item with a line break.
    pub(crate) fn lines_of(lines: impl IntoIterator<Item = impl Printable>) -> Self {
        Self::build(|text| lines.into_iter().for_each(|line| text.push_line(&line)))
    }

    /// Puts `separator`, which is not escaped, between the items.
    pub(crate) fn join(
        items: impl IntoIterator<Item = impl Printable>,
        separator: &'static str,
    ) -> Self {
        let items: Vec<String> = items.into_iter().map(|it| it.to_safe_text().0).collect();
        Self(items.join(separator))
    }

    pub(crate) fn push(&mut self, text: &(impl Printable + ?Sized)) {
        self.0.push_str(&text.to_safe_text().0);
    }

    pub(crate) fn push_line(&mut self, line: &(impl Printable + ?Sized)) {
        self.push(line);
        self.0.push('\n');
    }

    /// Returns this text followed by `next`.
    #[must_use]
    pub(crate) fn then(mut self, next: &(impl Printable + ?Sized)) -> Self {
        self.push(next);
        self
    }
}

impl Deref for SafeText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for SafeText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
impl PartialEq<&str> for SafeText {
    fn eq(&self, other: &&str) -> bool {
        self.0 == *other
    }
}

#[cfg(test)]
impl PartialEq<String> for SafeText {
    fn eq(&self, other: &String) -> bool {
        self.0 == *other
    }
}

/// A [`SafeText`], or a plain string that is escaped before it is printed.
pub(crate) trait Printable {
    fn to_safe_text(&self) -> SafeText;

    /// Like `to_safe_text`, but keeps the line break that ends a plain string.
    fn to_output(&self) -> SafeText {
        self.to_safe_text()
    }
}

impl Printable for SafeText {
    fn to_safe_text(&self) -> SafeText {
        self.clone()
    }
}

impl Printable for str {
    fn to_safe_text(&self) -> SafeText {
        SafeText::exact(escape_controls(self))
    }

    fn to_output(&self) -> SafeText {
        match self.strip_suffix('\n') {
            Some(line) => SafeText::lines_of([line]),
            None => self.to_safe_text(),
        }
    }
}

impl Printable for String {
    fn to_safe_text(&self) -> SafeText {
        self.as_str().to_safe_text()
    }

    fn to_output(&self) -> SafeText {
        self.as_str().to_output()
    }
}

impl Printable for anyhow::Error {
    fn to_safe_text(&self) -> SafeText {
        format!("{self:#}").to_safe_text()
    }
}

impl<T: Printable + ?Sized> Printable for &T {
    fn to_safe_text(&self) -> SafeText {
        T::to_safe_text(self)
    }

    fn to_output(&self) -> SafeText {
        T::to_output(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "a\u{1b}[2J\tb\n";

    #[test]
    fn arguments_are_escaped_and_the_layout_is_kept() {
        let text = SafeText::build(|text| safe_writeln!(text, "\x1b[1mName:\t{}\n{}", NAME, 7));
        assert_eq!(text, "\x1b[1mName:\ta\\u{1b}[2J\\tb\\n\n7\n");
        assert_eq!(text.to_output(), text);
        assert_eq!(SafeText::join([NAME, "c"], "\t"), "a\\u{1b}[2J\\tb\\n\tc");
    }

    #[test]
    fn a_plain_string_is_one_line() {
        assert_eq!(NAME.to_safe_text(), r"a\u{1b}[2J\tb\n");
        assert_eq!(format!("{NAME}\n").to_output(), "a\\u{1b}[2J\\tb\\n\n");
    }
}
