"""General-purpose utilities that the other packages build on.

clock           the hybrid logical clock, and the size limits of the log
csv_records     CSV as spreadsheets save it
debug           the debug log, which costs nothing while it is off
files           atomic and durable writes, cache files
globs           glob matching for repository paths
grouping        grouping values by a key
http_times      dates and waits in the headers of an HTTP response
ids             entry ids, replica ids and the hash chain
keep_awake      preventing sleep during unattended work
local_files     every file that waggle keeps on a device
local_time      local times of day, across daylight-saving changes
markdown        escaping untrusted text for Markdown
inert_markdown  an agent's Markdown, with its layout but without side effects
memory          giving freed memory back to the operating system
model           the base class of result types
parsing         reading and parsing outside input within limits
polling         growing intervals for what cannot send a notification
ports           free ports of the loopback interface
process         subprocesses
repeats         saying the same thing at most once a day
shared_input    standard input that both a command and its caller may want
spelling        file names on disks that ignore case or Unicode normalization
sqlite          SQLite connections, disposable databases, inter-process locks
streams         inspecting a pipe or a socket without reading from it
terminal_codes  removing colors and other escape sequences
text            sanitizing untrusted text; formatting sizes, times and ids
text_encodings  the encodings in which editors, shells and spreadsheets save text
user_dirs       the user's home and cache directories
user_files      reading a file that the user provides
waiting         waiting in an event loop, for a limited time or despite a cancellation
signals         signal handling
"""
