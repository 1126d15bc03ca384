/*
 * Reads an environment variable that epochd has set for the preloaded library. It calls no C library function, because
 * constructors use it before Envoy starts.
 */
extern char **environ __attribute__((weak));

/* Returns the value of an environment variable, or a null pointer if it is not set. */
static char *variable(const char *name) {
  if (&environ == 0 || environ == 0) return 0;
  for (char **each = environ; *each != 0; each++) {
    int at = 0;
    while (name[at] != 0 && (*each)[at] == name[at]) at++;
    if (name[at] == 0 && (*each)[at] == '=') return *each + at + 1;
  }
  return 0;
}
