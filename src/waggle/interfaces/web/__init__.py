"""The web UI, where the operator sees what needs attention, reviews evidence and decides.

  serve           `waggle web`: the server and its URL
  demo            the same server on a sample project with a running race
  app             routes
  auth            access control for the local URL
  public_auth     access control for the public origin
  public_origin   validates the public URL
  sign_ins        the cookies and links that are valid at the public origin
  sign_in_page    the pages for a browser that is not signed in
  passphrase_gate checks passphrases, and limits wrong ones
  site            state shared by all requests: open spaces, templates, running actions
  pages           turns command results into template values
  inbox           the heading and the rows of the overview
  header_state    what the header of every page says about the workers
  item_page       one item that needs a person, to which a notification links
  queue_page      what would land, as one reading
  change_buttons  the buttons that say no to a change, and their guard
  candidate_diffs one candidate's diff against its own base
  effect_preview  what an effect will do, or what is known about its last attempt
  task_list_page  the list of all tasks, with its search
  task_groups     the groups of that list, in which a goal is one row
  task_cards      the stage and the short note of each task in a list
  task_attempts   the runs of a task, with what their agents printed last
  activity_chart  when each agent worked
  compare_page    compares a task's candidates
  race_headline   who won a race, or why nobody has
  chain_page      the margin of each step of a chain
  table_page      a table's rows, one at a time beside their list
  table_lists     the lists of a table's rows, and the search in them
  table_rows      the answers that a row offers, and why it is doubtful
  table_fields    a record or a list as the fields of a form, and back
  table_form      turns a row's form into the arguments of `approve`
  table_download  a table's output as a download
  log_page        the log, a page at a time
  answer_count    the count of a question's answers
  question_view   a question, with the answers that it builds on
  answer_form     the control that a question's schema implies
  goal_page       what is next for a goal
  goal_rounds     a goal's rounds, and how its test has done
  goal_item       the actions on a goal's page
  briefing_cards  the review, the report and the follow-ups of each candidate
  answered_requests  what people had asked of the agent that made a candidate
  standing_cards  goals and routines on the overview
  result_matrix   per-test results as a grid
  diff_view       two candidates' changes side by side
  diff_align      aligns the lines of two diffs
  highlight       syntax highlighting
  running_page    the cards of running agents, with their controls
  race_page       race progress and transcripts
  timeline_chart  the SVG timeline of a race
  forms           runs forms as commands
  result_lines    what a person reads after a form
  item_forms      the forms for the actions of an item
  form_body       reads a submitted form
  form_reply      answers a form that a script has submitted
  shown           binds a form to what its page showed
  new_task_form   the form that adds a task
  task_form       the form that edits a task
  live_updates    updates pages while they are open

A page is a function that takes a context and a `PageRequest` and returns a `PageView`: a template
and its values. Every string that a template prints is untrusted, so it is escaped and its invisible
characters are made visible. Every action is a command of the CLI; the web UI adds none.
"""
