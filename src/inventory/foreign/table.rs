//! Reads a table of machines by its header: CSV, TSV, Markdown, or columns that are separated by
//! spaces. The entry point is [`parse_table`].

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::list::{parse_address, words_of};
use super::machine::{ImportedMachine, MachineList, choose_node_name, prefix_of};
use super::problem::{ImportError, MAX_MACHINES};
use super::roles::roles_in_cell;
use crate::inventory::rule;
use crate::inventory::suggest::format_word_list;
use crate::plural::format_count;

/// The headings of each column, in lower case and without punctuation. An earlier heading is
/// preferred.
const ADDRESS_HEADINGS: &[&str] = &[
    "storageip",
    "ip",
    "address",
    "ipaddress",
    "ipaddr",
    "ipv4",
    "ipv4address",
    "ipadresse",
    "ansiblehost",
    "addr",
    "privateip",
    "ip地址",
    "地址",
    "host",
];
const NAME_HEADINGS: &[&str] = &[
    "hostname",
    "name",
    "servername",
    "nodename",
    "node",
    "host",
    "server",
    "machine",
    "fqdn",
    "主机名",
];
const ROLE_HEADINGS: &[&str] = &["role", "roles", "角色"];
const USER_HEADINGS: &[&str] = &["sshuser", "user", "username", "login"];
const PORT_HEADINGS: &[&str] = &["sshport", "port"];
const ALL_HEADINGS: [&[&str]; 5] =
    [ADDRESS_HEADINGS, NAME_HEADINGS, ROLE_HEADINGS, USER_HEADINGS, PORT_HEADINGS];
const HEADER_HINT: &str = "name the columns in the first line: `name`, `address`, and optionally \
                           `role`, `user` and `port`";

/// The cells of one row, and its line number.
type Row = (Vec<String>, usize);

/// Parses a table. Returns `None` if no header stands above the first address.
pub(super) fn parse_table(text: &str) -> Option<Result<MachineList, ImportError>> {
    let above_data = text.lines().zip(1..).take_while(|(line, _)| !has_address(line));
    let (header, number) = above_data.clone().filter(|(line, _)| is_header(line)).last()?;
    let rows: Box<dyn Iterator<Item = Row>> = match separator_of(header) {
        // Several tabs in a row align the columns, unless every row has the same number of them.
        Some(b'\t')
            if text.lines().any(|line| {
                has_address(line) && line.matches('\t').count() != header.matches('\t').count()
            }) =>
        {
            Box::new(separated_rows(text, b'\t').map(|(cells, line)| {
                (cells.into_iter().filter(|cell| !cell.is_empty()).collect(), line)
            }))
        }
        Some(separator) => Box::new(separated_rows(text, separator)),
        None => Box::new(text.lines().zip(1..).map(|(line, number)| (spaced_cells(line), number))),
    };

    let mut rows = rows.filter(|(cells, line)| {
        *line >= number && cells.iter().any(|cell| cell.contains(char::is_alphanumeric))
    });
    let mut table = read_rows(
        rows.next()?,
        rows,
        separator_of(header).is_some_and(|separator| separator != b'\t'),
    );
    if let Ok(list) = &mut table {
        let is_title = |line: &str| {
            line.contains(char::is_alphanumeric)
                && !line.starts_with('#')
                && !line.starts_with("sep=")
        };
        let titles = above_data.take(number - 1).filter(|(line, _)| is_title(line));
        list.notes
            .extend(titles.map(|(_, line)| format!("left out: line {line}, above the header")));
    }

    // The comment at the top of a hosts file often names its columns, of which some are optional.
    (table.is_ok()
        || !header.starts_with('#')
        || separator_of(header).is_some_and(|separator| separator != b'\t'))
    .then_some(table)
}

fn has_address(text: &str) -> bool {
    words_of(text).any(|word| parse_address(word).is_some())
}

fn separator_of(header: &str) -> Option<u8> {
    b"\t;|,".iter().copied().find(|separator| header.as_bytes().contains(separator))
}

fn is_heading(cell: &str) -> bool {
    let cell = normalise(cell);
    cell == "password" || ALL_HEADINGS.iter().any(|headings| headings.contains(&cell.as_str()))
}

/// Returns whether a line names columns. A title or a comment may contain a single heading by
/// chance.
fn is_header(line: &str) -> bool {
    let separator = separator_of(line);
    let cells = separator.map_or_else(
        || spaced_cells(line),
        |separator| line.split(char::from(separator)).map(str::to_owned).collect(),
    );
    let required =
        if line.starts_with('#') || (separator.is_none() && cells.len() > 1) { 2 } else { 1 };
    cells.iter().filter(|cell| is_heading(cell)).count() >= required
}

/// Splits a line at its spaces, except for one within a heading such as `IP Address`.
fn spaced_cells(line: &str) -> Vec<String> {
    let mut cells: Vec<String> = Vec::new();
    for word in line.split_whitespace() {
        match cells.last_mut() {
            Some(last)
                if last == "#"
                    || (word.contains(char::is_alphabetic)
                        && is_heading(&format!("{last}{word}"))) =>
            {
                *last += &format!(" {word}")
            }
            _ => cells.push(word.to_owned()),
        }
    }
    cells
}

fn separated_rows(text: &str, separator: u8) -> impl Iterator<Item = Row> {
    let reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());

    // Reading valid UTF-8 with rows of any length cannot fail.
    reader.into_records().flatten().map(|record| {
        // The position is that of the end of the previous record, before any empty lines.
        let (line, byte) = record
            .position()
            .map_or((0, 0), |position| (position.line() as usize, position.byte() as usize));
        let line_breaks = text
            .bytes()
            .skip(byte)
            .take_while(|byte| b"\r\n".contains(byte))
            .filter(|byte| *byte == b'\n');
        (
            record.iter().map(|cell| cell.trim().trim_matches(['"', '`']).to_owned()).collect(),
            line + line_breaks.count(),
        )
    })
}

fn normalise(heading: &str) -> String {
    heading.to_lowercase().chars().filter(|c| c.is_alphanumeric()).collect()
}

/// Reads the machines. With `shows_empty_cells`, the cells that a row lacks can only be its last
/// ones.
fn read_rows(
    (header, header_line): Row,
    rows: impl Iterator<Item = Row>,
    shows_empty_cells: bool,
) -> Result<MachineList, ImportError> {
    let find = |headings: &[&str]| {
        headings
            .iter()
            .find_map(|heading| header.iter().position(|cell| normalise(cell) == *heading))
    };
    let columns = ALL_HEADINGS.map(find);
    columns[0].ok_or_else(|| {
        ImportError::new(header_line, "this header has no column `address`", HEADER_HINT)
    })?;

    let mut list = MachineList::default();
    let mut positions = BTreeMap::new();
    let unused = header
        .iter()
        .enumerate()
        .filter(|(index, heading)| !columns.contains(&Some(*index)) && !heading.is_empty());
    let unused: Vec<&str> = unused.map(|(_, heading)| heading.as_str()).collect();
    list.notes.extend(
        (!unused.is_empty())
            .then(|| format!("left out: the columns {}", format_word_list(&unused))),
    );
    for (cells, line) in rows {
        if list.machines.len() == MAX_MACHINES {
            return Err(ImportError::too_many_machines(line));
        }
        if cells.iter().any(|cell| cell.lines().skip(1).any(has_address)) {
            return Err(ImportError::new(
                line,
                "a quoted cell includes further lines with addresses",
                "close the quote in this row",
            ));
        }

        if cells[0].starts_with('#') {
            list.notes.push(format!("left out: line {line}, a comment"));
            continue;
        }

        // With a cell too many or too few, a password could end up in another column.
        if cells.len() > header.len() || (cells.len() < header.len() && !shows_empty_cells) {
            let message = format!(
                "this row has {}, and the header has {}",
                format_count(cells.len(), "cell"),
                header.len()
            );
            return Err(ImportError::new(
                line,
                message,
                "give each row one cell for each column, and quote a cell that has a separator",
            ));
        }

        let used_cells = columns
            .map(|column| cells.get(column?).map(String::as_str).filter(|cell| !cell.is_empty()));
        let machine = read_machine(used_cells, line, &mut list.notes)?;

        // A table may have one row for each role of a machine.
        let position = *positions
            .entry((machine.name.clone(), machine.address))
            .or_insert(list.machines.len());
        match list.machines.get_mut(position).filter(|known| known.ssh == machine.ssh) {
            Some(known) => known.roles.extend(machine.roles),
            None => list.machines.push(machine),
        }
    }
    Ok(list)
}

fn read_machine(
    [address, name, roles, user, port]: [Option<&str>; 5],
    line: usize,
    notes: &mut Vec<String>,
) -> Result<ImportedMachine, ImportError> {
    let invalid = |column: &str, hint| {
        ImportError::new(line, format!("the {column} in this row is invalid"), hint)
    };
    let name = name.filter(|name| Some(*name) != address);
    let prefix = address.and_then(prefix_of);
    let Some((IpAddr::V4(address), mut ssh)) =
        address.and_then(parse_address).filter(|(address, _)| !address.is_loopback())
    else {
        return Err(invalid(
            "address",
            "write an IPv4 address, such as 10.0.0.11, in a column with the heading `address`",
        ));
    };

    name.map_or(Ok(()), rule::validate_node_name).map_err(|hint| invalid("name", hint))?;
    user.map_or(Ok(()), rule::validate_login_name).map_err(|hint| invalid("user", hint))?;
    ssh.user = user.map(str::to_owned).or(ssh.user);
    ssh.port = port
        .map(str::parse)
        .transpose()
        .map_err(|_| invalid("port", "write a number up to 65535"))?
        .or(ssh.port);

    let name = choose_node_name(name.as_slice(), Some(address)).unwrap_or_default();
    let mut machine =
        ImportedMachine { name, address: Some(address), prefix, ssh, ..ImportedMachine::default() };
    for roles in roles
        .unwrap_or_default()
        .split([',', ';', '+', '/'])
        .filter(|entry| !entry.trim().is_empty())
        .map(roles_in_cell)
    {
        notes.extend(
            roles
                .is_empty()
                .then(|| format!("left out: a role in line {line} that MooseFS does not have")),
        );
        machine.roles.extend(roles);
    }
    Ok(machine)
}
