//! Options that say how to read an input.

use encoding_rs::Encoding;

/// Delimiters that a table may have without an option.
pub const DELIMITERS: [u8; 4] = *b",;\t|";

const HEADING: &str = "If the input is ambiguous";

#[derive(Clone, Debug, Default, clap::Args)]
pub struct ReadingOptions {
    /// Prefix to add to every key
    #[arg(long, default_value = "", hide_default_value = true)]
    pub prefix: String,
    /// Action for a bad line
    #[arg(long, value_enum, default_value_t = OnError::Stop)]
    pub on_error: OnError,
    /// Encoding of an input without a byte-order mark, such as windows-1250, shift_jis or utf-16le
    #[arg(long, value_parser = parse_encoding, help_heading = HEADING)]
    pub encoding: Option<&'static Encoding>,
    /// Format of the input
    #[arg(long, value_enum, help_heading = HEADING)]
    pub format: Option<InputFormat>,
    /// Character between the columns, or `tab`
    #[arg(long, value_name = "CHAR", value_parser = parse_delimiter, help_heading = HEADING)]
    pub delimiter: Option<u8>,
    /// Number of lines above the table
    #[arg(long, value_name = "N", help_heading = HEADING)]
    pub skip_lines: Option<u64>,
    /// The first row of the table names its columns
    #[arg(long, help_heading = HEADING)]
    pub header: bool,
    /// Every row of the table is a record
    #[arg(long, conflicts_with = "header", help_heading = HEADING)]
    pub no_header: bool,
    /// Column or JSON field with the keys: its name, or its number from 1. If no other column is
    /// clearly the value, the whole row is stored as JSON
    #[arg(long, value_name = "COLUMN", value_parser = Selector::parse, help_heading = HEADING)]
    pub key_column: Option<Selector>,
    /// Column or JSON field with the values
    #[arg(long, value_name = "COLUMN", value_parser = Selector::parse, help_heading = HEADING)]
    pub value_column: Option<Selector>,
    /// Remove the spaces around a table's cells
    #[arg(long, help_heading = HEADING)]
    pub trim: bool,
    /// Keep the spaces around a table's cells, and `$NAME` and backslashes in a .env file
    #[arg(long, conflicts_with = "trim", help_heading = HEADING)]
    pub literal: bool,
    /// Record to keep if a key has several values
    #[arg(long, value_enum, value_name = "WHICH", help_heading = HEADING)]
    pub duplicates: Option<Duplicates>,
    /// Action for keys with a lease
    #[arg(long, value_enum, value_name = "ACTION", help_heading = HEADING)]
    pub leased: Option<Leased>,
    /// Load Consul's keys without their flags
    #[arg(long, help_heading = HEADING)]
    pub drop_flags: bool,
    /// Accept an input that is empty, or only a part of an export
    #[arg(long, help_heading = HEADING)]
    pub partial: bool,
}

impl ReadingOptions {
    /// Returns the format that the options name or imply.
    pub fn chosen_format(&self) -> Option<InputFormat> {
        let is_table = self.header || self.skip_lines.is_some();
        self.format.or(match self.delimiter {
            // A table could have no `=` in its values.
            Some(b'=') if !is_table => Some(InputFormat::Env),
            Some(_) => Some(InputFormat::Csv),
            None => (is_table || self.no_header).then_some(InputFormat::Csv),
        })
    }

    pub fn has_columns(&self) -> bool {
        self.key_column.is_some() || self.value_column.is_some()
    }
}

/// Action for a line that is not a valid record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum OnError {
    /// Load nothing
    #[default]
    Stop,
    /// List the line on standard error and continue; fail only if every line is bad
    Skip,
}

/// Format that can be mistaken for another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum InputFormat {
    /// A table, with any delimiter
    #[value(alias = "tsv")]
    Csv,
    /// JSON Lines
    Jsonl,
    /// One JSON object, whose names are the keys
    Object,
    /// Lines of NAME=VALUE
    Env,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Duplicates {
    First,
    Last,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Leased {
    /// Do not load them
    Skip,
    /// Load them without a lease, so that they never expire
    Permanent,
}

/// Column as the user names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector {
    /// Position, counted from 1.
    Number(usize),
    Name(String),
}

impl Selector {
    fn parse(text: &str) -> Result<Selector, &'static str> {
        match text.parse() {
            Ok(0) => Err("columns are numbered from 1"),
            Ok(number) => Ok(Selector::Number(number)),
            Err(_) if text.trim().is_empty() => Err("write the name or the number of a column"),
            Err(_) => Ok(Selector::Name(text.trim().to_owned())),
        }
    }
}

fn parse_delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | br"\t" => Ok(b'\t'),
        &[byte] if !b"\"\r\n".contains(&byte) => Ok(byte),
        _ => Err("write one ASCII character, such as `;`, or `tab`"),
    }
}

fn parse_encoding(label: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(label.as_bytes())
        .ok_or("write a label that web browsers know, or convert the file with iconv")
}
