"""How a shell, a build tool or a runner reports that one of its own programs was killed."""

import re

KILLED_CHILD = re.compile(
    r"^(?:\S+: line \d+: +\d+ )?Killed(?:$|:? +9| {2})"  # shells
    r"|\*\*\* \[.*\] (?:Killed|Error 137)"  # make
    r"|(?:[Ff]ailed with exit code|non-zero exit value|Process Exit Code:) 137\b"  # pnpm, the JVM
    r"|(?:^|/\w+: )signal: killed$|\(signal: 9, SIGKILL|Killed signal terminated"  # Go, Cargo, GCC
    r"|died with <Signals\.SIGKILL|returned non-zero exit status 137\b"  # Python
    r"|\bsignal(?:=|: ')SIGKILL",  # Jest, Node
    re.MULTILINE,
)
