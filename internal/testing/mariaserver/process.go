package mariaserver

import "os"

// Process returns the server's process.
func (s *Server) Process() *os.Process { return s.process.Process() }
