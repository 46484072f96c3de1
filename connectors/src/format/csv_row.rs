//! Messages that are one row of CSV.

use super::{Decoded, Decoder, Encoder, FormatContext, Message};
use crate::format::text::{Bad, Csv, CsvOut, Encode, Format};
use crate::kit::advice::CSV_COLUMNS;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tidegate_engine::error::{Error, Result};

/// Reads and writes rows of comma-separated values without a header.
///
/// ```
/// use tidegate::connectors::format::{CsvRow, Decoded, Decoder, Message};
///
/// #[derive(serde::Deserialize)]
/// struct Order { cents: u64 }
///
/// let mut rows = CsvRow::<Order>::new(["id", "cents"]).delimiter(b';');
/// assert!(matches!(rows.decode(&Message::new(b"7;250")), Decoded::Record(Order { cents: 250 })));
/// ```
pub struct CsvRow<T> {
    columns: Vec<String>,
    delimiter: u8,
    /// The options for reading, if the user has set any.
    options: Option<Csv<T>>,
    /// The first record creates these.
    reader: Option<Csv<T>>,
    writer: Option<CsvOut>,
}

impl<T> CsvRow<T> {
    /// Creates the format for these columns. Records that are written must have the same fields, in this order.
    pub fn new(columns: impl IntoIterator<Item: Into<String>>) -> Self {
        CsvRow {
            columns: columns.into_iter().map(Into::into).collect(),
            delimiter: b',',
            options: None,
            reader: None,
            writer: None,
        }
    }

    /// Sets the character between values. The default is a comma.
    pub fn delimiter(self, delimiter: u8) -> Self {
        CsvRow { delimiter, ..self }
    }

    /// Reads rows with the options of CSV files, except for their delimiter. A sink can't use them.
    ///
    /// ```
    /// use tidegate::connectors::format::{CsvRow, Decoded, Decoder, Message};
    ///
    /// let mut rows = CsvRow::<(u8, Option<u8>)>::new(["id", "age"]).read_with(|csv| csv.null_text("NA"));
    /// assert!(matches!(rows.decode(&Message::new(b"7,NA")), Decoded::Record((7, None))));
    /// ```
    pub fn read_with(mut self, options: impl FnOnce(Csv<T>) -> Csv<T>) -> Self {
        self.options = Some(options(self.options.unwrap_or_default()));
        self
    }

    fn header(&self) -> String {
        self.columns.join(&char::from(self.delimiter).to_string())
    }
}

impl<T> Clone for CsvRow<T> {
    fn clone(&self) -> Self {
        CsvRow {
            options: self.options.clone(),
            ..CsvRow::new(&self.columns).delimiter(self.delimiter)
        }
    }
}

impl<T: DeserializeOwned + 'static> CsvRow<T> {
    fn read(&mut self, row: &[u8]) -> Result<Option<T>, Bad> {
        if let Some(reader) = &mut self.reader {
            return reader.decode(row);
        }

        let mut reader = self.options.clone().unwrap_or_default().delimiter(self.delimiter);
        reader.begin(self.header().as_bytes())?;
        self.reader.insert(reader).decode(row)
    }
}

impl<T: DeserializeOwned + 'static> Decoder for CsvRow<T> {
    type Item = T;
    const IS_TEXT: bool = true;

    fn check(&self) -> Result {
        self.options.iter().try_for_each(Csv::check_settings).map_err(Error::user)
    }

    #[inline]
    fn decode(&mut self, message: &Message<'_>) -> Decoded<T> {
        let row = message.bytes();
        let row = row.strip_suffix(b"\r\n").or(row.strip_suffix(b"\n")).unwrap_or(row);

        match self.read(row) {
            Ok(record) => record.map_or(Decoded::Skip, Decoded::Record),
            Err(Bad::Record(reason)) if reason.contains(" set .") => {
                Decoded::Invalid(format!("{reason}, inside of CsvRow::read_with(..)"))
            }
            Err(Bad::Record(reason)) => Decoded::Invalid(reason),
            Err(Bad::File(reason)) => Decoded::Failed(Error::user(format_args!(
                "invalid columns in {CSV_COLUMNS}: {reason}"
            ))),
        }
    }
}

impl<T: Serialize + 'static> Encoder<T> for CsvRow<T> {
    const IS_TEXT: bool = true;

    fn begin(&self, _: &FormatContext<'_>) -> Result<Vec<u8>> {
        match self.options {
            Some(_) => Err(Error::user(
                "could not write CSV rows: .read_with(..) is only for sources; remove it",
            )),
            None => Ok(Vec::new()),
        }
    }

    fn encode(&mut self, value: &T, out: &mut Vec<u8>) -> Result<(), String> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None => {
                // Write the first record as a file, to compare its header with the columns.
                let mut writer = CsvOut::default().delimiter(self.delimiter);
                let mut file = Vec::new();
                Encode::<T>::begin(&mut writer);
                writer.encode(value, &mut file)?;

                let file = String::from_utf8_lossy(&file);
                let columns = self.header();
                // Tuples have no header.
                if let Some((fields, row)) = file.split_once('\n')
                    && !row.is_empty()
                    && fields != columns
                {
                    return Err(format!(
                        "it has the fields {fields}, and {CSV_COLUMNS} the columns {columns}"
                    ));
                }
                self.writer.insert(writer)
            }
        };

        writer.encode(value, out)?;
        // A message doesn't include the newline of its row.
        out.pop();
        Ok(())
    }
}
