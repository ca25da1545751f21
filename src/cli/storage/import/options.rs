//! Options that say how to read an input whose contents leave a doubt.

use std::fmt;

const HEADING: &str = "If the input is ambiguous";

#[derive(Clone, Debug, Default, clap::Args)]
pub struct ReadingOptions {
    /// Column or JSON field with the keys: its name, or its number from 1. If no other column is
    /// clearly the value, the whole row is stored as JSON
    #[arg(long, value_name = "COLUMN", value_parser = Selector::parse, help_heading = HEADING)]
    pub key_column: Option<Selector>,
    /// Column or JSON field with the values
    #[arg(long, value_name = "COLUMN", value_parser = Selector::parse, help_heading = HEADING)]
    pub value_column: Option<Selector>,
    /// The first row of the table names its columns
    #[arg(long, help_heading = HEADING)]
    pub header: bool,
    /// Every row of the table is a record
    #[arg(long, conflicts_with = "header", help_heading = HEADING)]
    pub no_header: bool,
    /// Character between the columns, or `tab`
    #[arg(long, value_name = "CHAR", value_parser = parse_delimiter, help_heading = HEADING)]
    pub delimiter: Option<u8>,
    /// Format of the input
    #[arg(long, value_enum, help_heading = HEADING)]
    pub format: Option<InputFormat>,
    /// Encoding of an input without a byte-order mark
    #[arg(long, value_enum, ignore_case = true, help_heading = HEADING)]
    pub encoding: Option<Encoding>,
}

impl ReadingOptions {
    /// True if an option makes sense only for a table.
    pub fn describe_table(&self) -> bool {
        self.header || self.no_header || self.delimiter.is_some()
    }

    /// Returns the columns that the user has chosen.
    pub fn selectors(&self) -> impl Iterator<Item = &Selector> {
        self.key_column.iter().chain(&self.value_column)
    }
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Encoding {
    #[value(name = "utf-8", alias = "utf8")]
    Utf8,
    #[value(name = "windows-1252", aliases = ["cp1252", "latin1", "iso-8859-1"])]
    Windows1252,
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

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Selector::Number(number) => write!(f, "{number}"),
            Selector::Name(name) => write!(f, "`{name}`"),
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
