// A store with one file per key. `--sync false` omits its syncs.
using System.Runtime.InteropServices;

var app = WebApplication.Create(args);
var syncs = app.Configuration.GetValue<bool>("sync");
var mutex = new Lock();
var directory = open(".", 0);

// The previous process may have crashed between a rename and its sync.
Sync(directory);

app.MapGet("/{key}", (string key) => Locked(() => Read(key)));
app.MapPut("/{key}/{value}", (string key, string value) => Locked(() => Write(key, value)));
app.Run("http://*:8080");

string Read(string key)
{
    try { return File.ReadAllText(key); }
    catch (FileNotFoundException) { return ""; }
}

string Write(string key, string value)
{
    using (var file = File.OpenHandle("new", FileMode.Create, FileAccess.Write))
    {
        RandomAccess.Write(file, System.Text.Encoding.ASCII.GetBytes(value), 0);
        Sync((int)file.DangerousGetHandle());
    }
    File.Move("new", key, overwrite: true);
    Sync(directory);
    return "";
}

// After a disk error, the files may show a value that is not durable.
string Locked(Func<string> operation)
{
    lock (mutex)
    {
        try { return operation(); }
        catch (IOException) { _exit(1); throw; }
    }
}

void Sync(int fd)
{
    if (syncs && fsync(fd) != 0) _exit(1);
}

// .NET cannot sync a directory.
[DllImport("libc")] static extern int open(string path, int flags);
[DllImport("libc")] static extern int fsync(int fd);
[DllImport("libc")] static extern void _exit(int code);
