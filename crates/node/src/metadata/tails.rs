//! Incomplete last lines, as a power cut or a full volume leaves them: mfsmaster would skip the whole changelog and say nothing.

use std::fs::{self, File};
use std::path::Path;

use moosefs::metadata::{LINE_LIMIT, Line};

use super::changes::{last_line, logs};
use super::{Aside, mended};
use crate::alert::Severity;

/// More damaged lines at the end of a changelog are no interrupted write.
const MOST: usize = 20;

/// Cuts them off; what is cut off is kept. Gives whether there was one.
pub fn cut(data: &Path, aside: &Aside) -> Result<bool, String> {
    let mut torn = false;
    for log in logs(data) {
        let mut tries = 0;
        loop {
            let (at, line) = last_line(&log.path).map_err(|e| format!("{}: {e}", log.path.display()))?;
            if line.is_empty() || line.strip_suffix(b"\n").is_some_and(|line| Line::read(line).is_some()) {
                break;
            }
            // What is longer than any line, as the zeros that a power cut leaves, goes piece by piece.
            tries += usize::from(line.len() <= LINE_LIMIT);
            if tries > MOST {
                return Err(format!("the end of {} is damaged, not only its last line", log.path.display()));
            }
            let name = log.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let kept = aside.dir().join(format!("{name}.cut-at-{at}"));
            let done = aside.make().and_then(|()| {
                fs::write(&kept, &line)?;
                File::open(&kept)?.sync_all()?;
                let file = fs::OpenOptions::new().write(true).open(&log.path)?;
                file.set_len(at)?;
                file.sync_all()
            });
            done.map_err(|e| format!("cannot cut off the incomplete last line of {}: {e}", log.path.display()))?;
            torn = true;
            let (bytes, set) = (line.len(), aside.dir().display());
            let what = format!("an incomplete last line ({bytes} bytes) was cut off from {name} at {at}; a copy is in {set}");
            mended(Severity::Warning, "torn-tail", &what);
        }
    }
    Ok(torn)
}
