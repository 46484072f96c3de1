//! The options that name what a CSV file can't tell about itself.

use super::super::notation::Notation;
use super::super::time_rules::TimeRules;
use super::Csv;

#[derive(Clone)]
pub(super) struct Options {
    /// The character between fields; `None` if each file decides.
    pub delimiter: Option<u8>,
    pub escape: Option<u8>,
    pub time_rules: TimeRules,
    pub skip_lines: u64,
    pub has_header: bool,
    /// The columns, if each file decides whether it has a header.
    pub optional_header: Option<&'static [&'static str]>,
    pub has_quoting: bool,
    pub has_comments: bool,
    pub notation: Notation,
    pub knows_decimal_sign: bool,
    pub may_omit_names: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            delimiter: None,
            escape: None,
            time_rules: TimeRules::default(),
            skip_lines: 0,
            has_header: true,
            optional_header: None,
            has_quoting: true,
            has_comments: false,
            notation: Notation::default(),
            knows_decimal_sign: false,
            may_omit_names: false,
        }
    }
}

impl<T> Csv<T> {
    /// See [`FileSource::header_if_named`](crate::files::FileSource::header_if_named).
    pub(crate) fn header_if_named(mut self, columns: &'static [&'static str]) -> Self {
        self.options.optional_header = Some(columns);
        self
    }

    /// Promises that `T` reads a sequence of all its fields just as it reads them with their names, which takes longer.
    #[doc(hidden)]
    pub fn may_omit_names(mut self) -> Self {
        self.options.may_omit_names = true;
        self
    }

    /// Sets the character between fields, such as a tab. By default, the header of each file decides.
    ///
    /// ```
    /// # use tidegate::connectors::files::{Csv, Format};
    /// let mut csv = Csv::<(String, f64)>::new().delimiter(b';');
    /// csv.begin(b"city;degrees").unwrap();
    /// assert_eq!(csv.decode(b"Oslo;-3.5").unwrap(), Some(("Oslo".to_owned(), -3.5)));
    /// ```
    pub fn delimiter(mut self, delimiter: u8) -> Self {
        self.options.delimiter = Some(delimiter);
        self
    }

    /// Sets the character before a quote inside quotes. Spark writes a backslash by default.
    ///
    /// A field with such quotes must not have line breaks.
    ///
    /// ```
    /// # use tidegate::connectors::files::{Csv, Format};
    /// let mut csv = Csv::<(u32, String)>::new().escape(b'\\');
    /// csv.begin(b"id,title").unwrap();
    /// let record = csv.decode(br#"7,"the \"new\" one""#).unwrap();
    /// assert_eq!(record, Some((7, r#"the "new" one"#.to_owned())));
    /// ```
    pub fn escape(mut self, escape: u8) -> Self {
        self.options.escape = Some(escape);
        self
    }

    /// Sets the time zone of times without one: a name such as `Europe/Berlin`, or an offset such as `+01:00`. Fields
    /// whose type needs no zone are read as they are.
    ///
    /// When the clocks go back, an hour exists twice: its times are read as those of the first one. When they go forward,
    /// they skip an hour: its times are read with the offset before the change.
    ///
    /// ```
    /// # use tidegate::connectors::files::Csv;
    /// # use tidegate::prelude::*;
    /// # #[derive(serde::Deserialize)]
    /// # struct Flight { departed_at: String }
    /// let berlin = Csv::<Flight>::new().time_zone("Europe/Berlin");
    /// let flights = FileSource::with_format(berlin, "flights.csv");
    /// ```
    pub fn time_zone(mut self, zone: &str) -> Self {
        self.options.time_rules.set_zone(zone);
        self
    }

    /// Adds a form of dates, with the codes of `strftime`: `%d.%m.%Y`, or `%m/%d/%Y %I:%M %p`. The first one that fits a
    /// value counts. Fields of the type `String` keep their text.
    ///
    /// ```
    /// let days = tidegate::connectors::files::Csv::<(String, jiff::civil::Date)>::new().date_format("%d.%m.%Y");
    /// ```
    pub fn date_format(mut self, format: &str) -> Self {
        self.options.time_rules.add_format(format);
        self
    }

    /// Skips lines above the header, such as a title. Blank lines and the `sep=;` of Excel are skipped in any case.
    ///
    /// ```
    /// let report = tidegate::connectors::files::Csv::<(String, u32)>::new().skip_lines(2);
    /// ```
    pub fn skip_lines(mut self, lines: u64) -> Self {
        self.options.skip_lines = lines;
        self
    }

    /// Reads the first line as a row if `has_header` is `false`. The columns are then the fields of the type, in their order,
    /// and only `sep=;` or `.delimiter(..)` changes the separator.
    ///
    /// ```
    /// let prices = tidegate::connectors::files::Csv::<(String, Option<f64>)>::new().header(false);
    /// ```
    pub fn header(mut self, has_header: bool) -> Self {
        self.options.has_header = has_header;
        self
    }

    /// Reads quotes as ordinary characters if `has_quoting` is `false`, as many files with tabs need it.
    ///
    /// ```
    /// let prices = tidegate::connectors::files::Csv::<(String, Option<f64>)>::new().quoting(false);
    /// ```
    pub fn quoting(mut self, has_quoting: bool) -> Self {
        self.options.has_quoting = has_quoting;
        self
    }

    /// Skips the rows that begin with `#`. Lines above a header need [`Csv::skip_lines`] instead.
    pub fn comments(mut self, has_comments: bool) -> Self {
        self.options.has_comments = has_comments;
        self
    }

    /// Adds a text that is `None` for an `Option`, such as `NULL`, `NA` or `\N`. In quotes, it stays text for a `String`.
    ///
    /// ```
    /// let prices = tidegate::connectors::files::Csv::<(String, Option<f64>)>::new().null_text("NA");
    /// ```
    pub fn null_text(mut self, text: &str) -> Self {
        self.options.notation.null_texts.push(text.to_owned());
        self
    }

    /// Reads `2,5` as 2.5 if `has_decimal_comma` is `true`. A decimal point is an error then.
    ///
    /// ```
    /// let prices = tidegate::connectors::files::Csv::<(String, Option<f64>)>::new().decimal_comma(true);
    /// ```
    pub fn decimal_comma(mut self, has_decimal_comma: bool) -> Self {
        self.options.notation.numbers.has_decimal_comma = has_decimal_comma;
        self.options.knows_decimal_sign = true;
        self
    }

    /// Sets the character that may separate groups of three digits, as in `1,234.5`.
    ///
    /// ```
    /// let prices = tidegate::connectors::files::Csv::<(String, Option<f64>)>::new().thousands_separator(',');
    /// ```
    pub fn thousands_separator(mut self, separator: char) -> Self {
        self.options.notation.numbers.thousands_separator = Some(separator);
        self
    }
}
